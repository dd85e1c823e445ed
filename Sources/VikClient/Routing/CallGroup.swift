import NIOCore
import NIOHTTP1
import VikText

/// The attempts of several calls in one exchange. It runs in a task of its own, so no caller's cancellation ends it.
struct CallGroup: Sendable {
    /// A larger call goes alone.
    static let maxMemberBytes: Int = 4 << 10
    private static let maxBytes: Int = 1 << 20
    /// The callers of a group of gets wait for its whole response, so large values travel alone.
    private static let maxValueBytes: Int = 256 << 10
    private static let maxGets: Int = 128
    private static let maxWrites: Int = 256
    private static let missingKey = ByteBuffer(
        staticString: #"{"success":false,"error":"key not found","code":"key_not_found"}"#)

    private let members: [GroupMember]
    private let key: CallGrouper.QueueKey
    private let pool: RouterPool

    init(_ members: [GroupMember], _ key: CallGrouper.QueueKey, _ pool: RouterPool) {
        self.members = members
        self.key = key
        self.pool = pool
    }

    /// Whether one more member might not fit, however its idempotency key is escaped.
    static func isFull(count: Int, bytes: Int, isWrite: Bool) -> Bool {
        count == (isWrite ? maxWrites : maxGets) || bytes > maxBytes - 8 * maxMemberBytes
    }

    private var isAbandoned: Bool { members.allSatisfy(\.isAbandoned) }

    /// Finishes every member.
    func send() async {
        let start = Instant.now
        let deadline: Instant =
            members.lazy.filter { !$0.needsTimer }.map(\.deadline).min() ?? start + key.silence * 2
        var request = APIRequest(.post, key.isWrite ? "/kv/multi" : "/kv/txn")
        request.isWrite = key.isWrite
        if key.isWrite {
            request = request.routed(forwarded: key.route.forwards)
        } else {
            request.fields = [("Vik-Max-Bytes", "\(Self.maxValueBytes)")]
        }
        let call = RequestCall(
            request, spareKey: nil, endpointCount: 1, first: 0, during: start...max(start, deadline), isStrict: true,
            silence: key.silence, maxAttempt: key.silence)
        guard var carrier = await pool.takeCarrier(on: key.route, until: deadline) else {
            for member in members { member.fail(ConnectionError(RouterPool.noConnectionLeft)) }
            return
        }
        defer { pool.giveBack(carrier: carrier) }
        if carrier.prepareConnection(to: key.target) {
            for member in members { member.hasNewConnection = true }
        }
        do throws(ConnectionError) {
            try await carrier.carry(call, to: key.target) { connection throws(ConnectionError) in
                try await exchange(request, over: connection, call.limit(key.silence))
            }
        } catch {
            if key.target == pool.endpoints[key.route.position] { pool.leave(key.route) }
            for member in members { member.fail(error) }
        }
    }

    /// - Returns: whether the connection can carry another request.
    private func exchange(
        _ request: consuming APIRequest, over connection: NodeConnection, _ limit: WaitLimit
    ) async throws(ConnectionError) -> Bool {
        let sent: [GroupMember] = members.filter { $0.markAsSent() }
        guard !sent.isEmpty else { return true }
        request.body = key.isWrite ? Self.body(ofWrites: sent) : Self.body(ofGets: sent)
        var response: APIResponse = try await connection.send(request, limit)
        if key.isWrite, response.status == 200 {
            try await deliverLines(from: connection, to: sent, token: response.token, limit)
        } else {
            response.body = try await connection.body(limit)
            if !isAbandoned { pool.abandoned.noteResponse(at: connection.respondedAt) }
            deliver(response, to: sent)
        }
        return !response.endsConnection
    }

    private func deliver(_ response: APIResponse, to sent: [GroupMember]) {
        if response.status == 200, let results = try? GetResults(parsing: response.body).results,
            results.count == sent.count
        {
            pool.facts.markReached()
            for (member, result) in zip(sent, results) {
                if result.fields.isOmitted { pool.grouper.exclude(member.request) }
                member.finish(outcome(result, in: response))
            }
        } else if response.status == 200 || response.isCompressed || Self.isRejection(response) {
            // The lone gets will find the key that is denied.
            if key.isWrite || response.rejection?.code != "forbidden" {
                pool.grouper.noteRejection(ofWrites: key.isWrite)
            }
            for member in sent { member.finish(.alone(nil, wasSent: response.isCompressed)) }
        } else {
            for member in sent { member.finish(.responded(response)) }
        }
    }

    /// Whether the calls may fare better alone, as with an older node or a strict proxy.
    private static func isRejection(_ response: APIResponse) -> Bool {
        if response.status == 401 { return response.rejection?.code != "unauthorized" }
        return [400, 403, 404, 405, 413].contains(response.status)
    }

    // MARK: Gets

    private static func body(ofGets members: [GroupMember]) -> ByteBuffer {
        var json = JSONWriter(capacity: 64 * members.count)
        json.object { json in
            json.objects("then", members) { json, member in
                json.field("op", "get")
                if case .get(let key) = member.request.grouping { json.field("key", data: key) }
            }
        }
        return json.bytes
    }

    private func outcome(_ result: (fields: GetResult, range: Range<Int>), in response: APIResponse)
        -> GroupMember.Outcome
    {
        guard !result.fields.isOmitted else { return .alone(nil, wasSent: false) }
        let body: ByteBuffer? = result.fields.hasValue ? response.body.slice(result.range) : nil
        return .responded(APIResponse(status: body == nil ? 404 : 200, headers: [:], body: body ?? Self.missingKey))
    }

    // MARK: Writes

    private static func body(ofWrites members: [GroupMember]) -> ByteBuffer {
        var json = JSONWriter(capacity: members.reduce(64) { $0 + GroupMember.bytes(of: $1.request) + 160 })
        json.object { json in
            json.objects("requests", members) { json, member in
                json.field("method", member.request.method.rawValue)
                json.field("path", member.request.path)
                json.field("idempotency_key", member.idempotencyKey)
                for (name, value) in member.request.fields {
                    json.field(name == "If-Match" ? "if_match" : "if_none_match", value)
                }
                if let body = member.request.body { json.field("body", encoded: body) }
            }
        }
        return json.bytes
    }

    private func deliverLines(
        from connection: NodeConnection, to sent: [GroupMember], token: String?, _ limit: WaitLimit
    ) async throws(ConnectionError) {
        var rest = ByteBuffer()
        var count: Int = 0
        while let piece = try await connection.nextPiece(limit) {
            rest.setOrAppend(piece)
            while let end = rest.readableBytesUInt8Span.firstOffset(of: UInt8(ascii: "\n")),
                let text = rest.readSlice(length: end + 1)
            {
                guard let line = try? ResultLine(parsing: text), sent.indices.contains(line.position),
                    let body = text.slice(line.body)
                else {
                    // The retries go alone, and so can say what is wrong.
                    pool.grouper.noteRejection(ofWrites: true)
                    throw ConnectionError("\(key.target) sent a response that is not VikDB's")
                }
                let headers: HTTPHeaders = line.retryAfter.map { ["Retry-After": "\($0)"] } ?? [:]
                var response = APIResponse(status: line.status, headers: headers, body: body)
                response.token = token
                sent[line.position].finish(.responded(response))
                count += 1
            }
            if !isAbandoned { pool.abandoned.noteResponse(at: .now) }
            guard rest.readableBytes <= Self.maxBytes, count <= sent.count else { break }
        }
        guard count == sent.count, rest.readableBytes == 0 else {
            throw ConnectionError("\(key.target): the response ended before this call's result")
        }
        // Only a server that repeats a position leaves any.
        for member in sent { member.fail(ConnectionError("\(key.target) has sent no result")) }
    }
}

/// Where each get's result is, so that its own caller decodes it.
private struct GetResults: ResponseObject {
    var results: [(fields: GetResult, range: Range<Int>)]?

    mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
        guard case "results" = name else { return try json.skip() }
        results = try json.array { json throws(VikError) in
            let start: Int = json.offset
            return (try json.object(), start..<json.offset)
        }
    }
}

private struct GetResult: ResponseObject {
    var hasValue: Bool = false
    var isOmitted: Bool = false

    mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
        if case "value" = name { hasValue = true }
        if case "omitted" = name { isOmitted = true }
        try json.skip()
    }
}

private struct ResultLine: ResponseObject {
    var position: Int = -1
    var status: Int = 0
    var retryAfter: Int?
    var body: Range<Int> = 0..<0

    mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
        switch name {
        case "position": position = try json.number()
        case "status": status = try json.number()
        case "retry_after": retryAfter = try json.number() as Int
        default:
            let start: Int = json.offset
            try json.skip()
            if case "body" = name { body = start..<json.offset }
        }
    }
}

extension ByteBuffer {
    /// - Parameter range: within the readable bytes.
    fileprivate func slice(_ range: Range<Int>) -> ByteBuffer? {
        getSlice(at: readerIndex + range.lowerBound, length: range.count)
    }

    fileprivate mutating func setOrAppend(_ piece: ByteBuffer) {
        if readableBytes == 0 { self = piece } else { writeImmutableBuffer(piece) }
    }
}
