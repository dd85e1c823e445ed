/** The error of a failed request, as reported by the node. */
export class Failure extends Error {
    /** @param answer the node's JSON error, or an equivalent if there is none */
    constructor(status, answer) {
        super(answer.error);
        this.status = status;
        this.code = answer.code;
        this.outcome = answer.outcome;
        this.version = answer.version;
        this.limit = answer.limit;
    }
}

/**
 * The access token, which is kept nowhere else. When the node rejects it, or demands one, `rejected` is called, and
 * requests fail without being sent for as long as `isRejected` is set.
 */
export const credentials = { token: '', isRejected: false, rejected: () => {} };

/**
 * Sends a request to the node that served this page. Paths are relative, so that they work behind a proxy's prefix.
 *
 * @param options `token` is a token to try instead of the page's own
 * @returns the response body
 * @throws {Failure}
 */
export async function text(path, { method = 'GET', headers = {}, body, patience = 30_000, token } = {}) {
    try {
        const response = await send(path, token, {
            method,
            headers: body === undefined ? headers : { 'Content-Type': 'application/json', ...headers },
            body: body === undefined ? undefined : JSON.stringify(body),
            signal: AbortSignal.timeout(patience),
        });
        return await response.text();
    } catch (failure) {
        throw failure instanceof Failure ? failure : unanswered();
    }
}

/** Like `text`, but parses the response as JSON. */
export async function json(path, options) {
    return parsed(await text(path, options), 200);
}

/**
 * Yields the JSON lines of a streaming response as they arrive.
 *
 * @param request an AbortController that ends the stream; it also ends after `patience` ms without data
 * @throws {Failure}
 */
export async function* lines(path, request, patience) {
    let silence;
    const hear = () => {
        clearTimeout(silence);
        silence = setTimeout(() => request.abort(), patience);
    };
    try {
        hear();
        const response = await send(path, undefined, { signal: request.signal });
        const reader = response.body.getReader();
        const decoder = new TextDecoder();
        let line = '';
        for (;;) {
            const { done, value } = await reader.read();
            if (done) return;
            hear();
            const [end, ...others] = decoder.decode(value, { stream: true }).split('\n');
            line += end;
            for (const other of others) {
                yield parsed(line, response.status);
                line = other;
            }
        }
    } catch (failure) {
        throw failure instanceof Failure ? failure : unanswered();
    } finally {
        clearTimeout(silence);
        request.abort();
    }
}

/** Like `fetch`, but adds the token, and throws a `Failure` for an error response. */
async function send(path, candidate, { headers, ...options }) {
    if (credentials.isRejected && !candidate) throw new Failure(401, { code: 'unauthorized', error: 'no valid token' });
    const token = candidate ?? credentials.token;
    // Without this header, a 401 could make the browser ask for a name and password.
    headers = { ...headers, 'X-Requested-With': 'vikdb' };
    const response = await fetch(path, {
        ...options,
        // A touch changes a key's TTL but not its ETag, so a revalidated copy could be wrong.
        cache: 'no-store',
        headers: token ? { ...headers, Authorization: `Bearer ${token}` } : headers,
    });
    if (response.ok) return response;
    const failure = new Failure(response.status, parsed(await response.text(), response.status));
    // The user may have changed the token while the request was in flight.
    if (failure.code === 'unauthorized' && token === credentials.token && !credentials.isRejected) {
        credentials.isRejected = true;
        credentials.rejected();
    }
    throw failure;
}

const unanswered = () => new Failure(0, { error: 'the node is not responding', outcome: 'unknown' });

/** All of a node's responses are JSON, except for its metrics. */
function parsed(content, status) {
    try {
        return JSON.parse(content);
    } catch {
        const error = `something between this page and the node responded with status ${status}`;
        throw new Failure(status, { error, outcome: 'unknown' });
    }
}
