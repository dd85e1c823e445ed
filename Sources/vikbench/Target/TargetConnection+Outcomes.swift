import FoundationEssentials
import NIOCore
import NIOHTTP1
import NIOPosix
import VikDB

extension TargetConnection.Response {
    private struct Body: Decodable {
        /// Base64 in JSON.
        var value: Data?
        var error: String?
        var code: String?
        var outcome: String?
    }

    /// A redirect that was not followed, overload, or a node or proxy that cannot serve at the moment.
    private static let transientStatuses: Set<UInt> = [307, 408, 429, 500, 502, 503, 504]
    /// How much of a server's text goes into a report.
    private static let maximumCodeLength: Int = 32
    private static let maximumErrorLength: Int = 300

    /// Whether a follower has no usable address for the leader. It can still forward.
    var isUnableToRedirect: Bool { decodedBody?.code == "leader_unreachable" }

    private var decodedBody: Body? { try? JSONDecoder().decode(Body.self, from: Data(body.readableBytesView)) }

    func outcome(of operation: Operation) -> Outcome {
        // The response body of a successful put is not needed, so skip parsing it.
        if case .put = operation, status == .ok { return .acknowledged }
        let body = decodedBody
        if case .get = operation {
            if status == .ok, let value = body?.value { return .value(Array(value)) }
            if body?.code == "key_not_found" { return .value(nil) }
        }
        let code = body?.code.map { " \($0.prefix(Self.maximumCodeLength))" } ?? ""
        let cause = LogText.escaped("\(status.code)\(code)")
        let error = LogText.escaped(String((body?.error ?? "no reason given").prefix(Self.maximumErrorLength)))
        return .failed(AttemptFailure(kind(outcome: body?.outcome), cause: cause, reason: "\(cause): \(error)"))
    }

    private func kind(outcome: String?) -> AttemptFailure.Kind {
        let isNotApplied = outcome.map { $0 == "not_applied" } ?? (status.code < 500)
        guard isNotApplied else { return .unknown }
        return Self.transientStatuses.contains(status.code) ? .transient : .permanent
    }
}

extension TargetConnection {
    /// Why a connection failed, in a few words.
    static func cause(of error: any Error) -> String {
        switch error {
        case let error as NIOConnectionError:
            error.connectionErrors.last.map { cause(of: $0.error) } ?? "name not found"
        case let error as IOError: errorText(error.errnoCode).lowercased()
        case ChannelError.connectTimeout: "connection timed out"
        default: "\(error)"
        }
    }
}
