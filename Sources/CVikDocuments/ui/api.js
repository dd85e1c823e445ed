/** The error of a failed request, as reported by the node. */
export class Failure extends Error {
    /** @param answer the node's JSON error, or an equivalent if there is none */
    constructor(status, answer) {
        super(answer.error);
        this.status = status;
        this.code = answer.code;
        this.outcome = answer.outcome;
        this.version = answer.version;
    }
}

/**
 * Sends a request to the node that served this page. Paths are relative, so that they work behind a proxy's prefix.
 *
 * @returns the response body
 * @throws {Failure}
 */
export async function text(path, { method = 'GET', headers = {}, body, patience = 30_000 } = {}) {
    let response;
    let content;
    try {
        response = await fetch(path, {
            method,
            // A touch changes a key's TTL but not its ETag, so a revalidated copy could be wrong.
            cache: 'no-store',
            headers: body === undefined ? headers : { 'Content-Type': 'application/json', ...headers },
            body: body === undefined ? undefined : JSON.stringify(body),
            signal: AbortSignal.timeout(patience),
        });
        content = await response.text();
    } catch {
        throw unanswered();
    }
    if (!response.ok) throw new Failure(response.status, parsed(content, response.status));
    return content;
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
        const response = await fetch(path, { cache: 'no-store', signal: request.signal });
        if (!response.ok) throw new Failure(response.status, parsed(await response.text(), response.status));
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
