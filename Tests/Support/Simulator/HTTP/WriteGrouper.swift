import VikTestSupport

/// Sends writes that wait together in one `POST /kv/multi`, as the client libraries do. Each writer then gets the
/// response that it would have got alone, and checks it in the same way. Bound to its workload.
final class WriteGrouper {
    private typealias Member = (call: HTTPCall, done: (SimulatedResponse?) -> Void)

    private static let fields = [
        ("Idempotency-Key: ", "idempotency_key"), ("If-Match: ", "if_match"), ("If-None-Match: ", "if_none_match"),
    ]

    private unowned let workload: HTTPWorkload
    /// By their `Authorization` header, if any.
    private var waiting: [[String]: [Member]] = [:]

    init(_ workload: HTTPWorkload) {
        self.workload = workload
    }

    func send(_ call: HTTPCall, _ done: @escaping (SimulatedResponse?) -> Void) {
        let credentials = call.headers.filter { $0.hasPrefix("Authorization") }
        if waiting[credentials] == nil {
            workload.simulation.schedule(after: workload.draw(0...10_000)) { [self] in
                send(waiting.removeValue(forKey: credentials) ?? [], with: credentials)
            }
        }
        waiting[credentials, default: []].append((call, done))
    }

    private func send(_ members: [Member], with credentials: [String]) {
        let elements = members.map { Self.element($0.call) }.joined(separator: ",")
        var group = HTTPCall("POST", "/kv/multi?forward=\(workload.chance(60))", #"{"requests":[\#(elements)]}"#)
        group.headers = credentials
        workload.call(group, at: workload.anyNode()) { [self] response in
            guard let response, response.status == 200 else {
                if response?.string("outcome") == "unknown" { workload.fail(group, response, "although none began") }
                for member in members { member.done(response) }
                return
            }
            let lines = response.body.split(separator: "\n").map(String.init)
            guard lines.compactMap({ $0.number("position") }).sorted() == members.indices.map(UInt64.init) else {
                return workload.fail(group, response, "instead of one line for each write")
            }
            if members.count > 1 { workload.simulation.coverage[.groupedWrites] += members.count }
            if response.header("Transfer-Encoding") != nil { workload.simulation.coverage[.groupsInParts] += 1 }
            for line in lines { deliver(line, to: members[Int(line.number("position")!)]) }
        }
    }

    private func deliver(_ line: String, to member: Member) {
        var response = SimulatedResponse(head: "HTTP/1.1 \(line.number("status") ?? 0)")
        response.body = (line.text(after: #""body":"#, upTo: "\n") ?? "").dropLast() + "\n"
        if [0, 307, 400, 405, 413, 501].contains(response.status) {
            workload.fail(member.call, response, "in a group")
        }
        member.done(response)
    }

    private static func element(_ call: HTTPCall) -> String {
        var text = #"{"method":"\#(call.method)","path":"\#(call.target.prefix { $0 != "?" })""#
        for header in call.headers {
            for (start, name) in fields where header.hasPrefix(start) {
                text += #","\#(name)":"\#(header.dropFirst(start.count))""#
            }
        }
        return text + (call.body.isEmpty ? "}" : #","body":\#(call.body)}"#)
    }
}
