import NIOCore
import VikWire

/// A line of the audit log: the client, its request and the outcome. It may contain keys, but never values.
struct AuditRecord {
    /// Who sent a request.
    struct Client {
        var address: String
        /// The subject and fingerprint of the client's certificate, if one was required.
        var certificate: String?
        var fingerprint: String?
    }

    /// What a request is about, beyond its route.
    enum Subject {
        case key([UInt8])
        /// - operations: for a transaction, the total of both branches.
        case batch(operations: Int, firstKeys: [[UInt8]])
        case range(KeyRange)
        case member(String, address: String? = nil)
        case leases([LeaseID])
        /// A change of a token or the mode, in words.
        case change(String)

        /// The maximum number of a batch's keys listed on one line.
        private static let maxKeys = 16
    }

    var client: Client
    var requester = Requester.anonymous
    /// Nil, like `path`, if the connection was rejected before a request arrived.
    var method: RequestMethod?
    /// The route as written in docs/http-api.md.
    var path: String?
    var subject: Subject?
    /// Nil if no response was sent.
    var status: HTTPStatus?
    /// Why the request failed.
    var reason: String?
    /// How many failed requests have no line, since the previous one that has.
    var omitted = 0

    /// The record as JSON, with control characters escaped, so that it is one line.
    func line(at time: String) -> String {
        JSONWriter.text { json in
            json.field("time", time)
            json.field("client", client.address)
            json.field("certificate", ifPresent: client.certificate)
            json.field("fingerprint", ifPresent: client.fingerprint)
            json.field("token", ifPresent: requester.token?.name)
            if requester.isRoot { json.field("root", true) }
            json.field("claimed_token", ifPresent: requester.claimedName)
            json.field("method", ifPresent: method?.rawValue)
            json.field("route", ifPresent: path)
            subject?.writeFields(to: &json)
            if let status { json.field("status", status.rawValue) }
            json.field("reason", ifPresent: reason)
            if omitted > 0 { json.field("omitted", omitted) }
        }
    }
}

extension AuditRecord.Subject {
    init?(_ request: AdminRequest) {
        switch request {
        case .setMember(let nodeName, let address, _): self = .member(nodeName, address: address)
        case .remove(let nodeName), .promote(let nodeName), .transferLeadership(to: let nodeName?):
            self = .member(nodeName)
        case .transferLeadership(to: nil), .mergeTables, .check: return nil
        }
    }

    /// Lists the keys that the operations write, and the start key of each range that they delete.
    init(_ operations: [Transaction.Operation]) {
        var keys: [[UInt8]] = []
        for operation in operations where keys.count < Self.maxKeys && !keys.contains(operation.key) {
            keys.append(operation.key)
        }
        self = .batch(operations: operations.count, firstKeys: keys)
    }

    /// - Parameter command: the encoded batch.
    init?(_ command: ByteBuffer) {
        var keys: [[UInt8]] = []
        let count = try? Command.forEachOperation(in: command) { _, key, _ in
            // Duplicate keys are listed once, so that they cannot crowd out other keys.
            if keys.count < Self.maxKeys, !keys.contains(where: { $0.elementsEqual(key) }) { keys.append(Array(key)) }
        }
        guard let count else { return nil }
        self = .batch(operations: count, firstKeys: keys)
    }

    fileprivate func writeFields(to json: inout JSONWriter) {
        switch self {
        case .key(let key): json.field("key", base64: key.span)
        case .batch(let operations, let keys):
            json.field("operations", operations)
            json.array("keys", keys) { json, key in json.element(base64: key.span) }
        case .range(let range):
            json.field("start", base64: range.start.span)
            json.field("end", base64: range.end.span)
        case .member(let nodeName, let address):
            json.field("member", nodeName)
            json.field("address", ifPresent: address)
        case .leases(let leases): json.field("leases", numbers: leases)
        case .change(let change): json.field("change", change)
        }
    }
}
