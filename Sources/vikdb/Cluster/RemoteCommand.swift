import ArgumentParser
import Glibc
import NIOCore
import VikClient
import VikDB

/// A command that sends requests to a cluster.
protocol RemoteCommand: Subcommand {
    var cluster: ClusterFlags { get }
    /// - Throws: ``CommandFailure`` with a ``ClusterStatus``.
    func run(_ client: ClusterClient) throws(CommandFailure)
}

extension RemoteCommand {
    func execute() -> Int32 {
        CommandFailure.report(as: Self.configuration.commandName ?? "") { () throws(CommandFailure) in
            try run(try cluster.client())
        }
    }
}

/// The exit statuses of commands that contact a cluster.
enum ClusterStatus {
    static let notFound: Int32 = 1
    static let conditionFailed: Int32 = 2
    /// A write may or may not have taken effect.
    static let unknown: Int32 = 3
    /// No node can serve the request.
    static let unavailable: Int32 = 4
    static let refused: Int32 = 5

    /// Runs local file I/O, and rethrows its errors with a status that no cluster response maps to.
    static func local<Result>(_ body: () throws(CommandFailure) -> Result) throws(CommandFailure) -> Result {
        do throws(CommandFailure) {
            return try body()
        } catch {
            throw CommandFailure(error.sentence, status: EX_IOERR)
        }
    }
}

extension CommandFailure {
    init(_ error: VikError) {
        let status =
            switch error.code.rawValue {
            case "key_not_found", "lease_not_found", "member_not_found": ClusterStatus.notFound
            case "precondition_failed": ClusterStatus.conditionFailed
            case _ where error.outcome == .unknown: ClusterStatus.unknown
            default: error.code == .unavailable ? ClusterStatus.unavailable : ClusterStatus.refused
            }
        self.init(error.message, status: status)
    }
}

extension ClusterClient {
    /// Sends a request.
    ///
    /// - Returns: the response body.
    /// - Throws: ``CommandFailure`` unless the request succeeds.
    func ask(_ request: APIRequest) throws(CommandFailure) -> ByteBuffer {
        let answer = try answer(to: request)
        if answer.status == 200 { return answer.body }
        throw Self.failure(of: answer, to: request)
    }

    /// Sends a request and returns the response, whatever its status.
    ///
    /// - Throws: ``CommandFailure`` if there is no response.
    func answer(to request: APIRequest) throws(CommandFailure) -> APIResponse {
        if request.isPatient { WaitingNotice.begin() }
        defer { WaitingNotice.end() }
        do throws(RoutingFailure) {
            return try send(request)
        } catch {
            switch error {
            case .unavailable(let why):
                throw CommandFailure(
                    Self.sentence(after: why, endpoints, hasConnected: hasConnected), status: ClusterStatus.unavailable)
            case .unknown(let why): throw CommandFailure(why, status: ClusterStatus.unknown)
            }
        }
    }

    /// Describes the last endpoint's error, lists the other endpoints, and adds a hint if none accepted a connection.
    static func sentence(after trouble: String, _ endpoints: [APITarget], hasConnected: Bool) -> String {
        let others = endpoints.map(\.description).filter { !trouble.contains($0) }
        return trouble + (others.isEmpty ? "" : "; tried \(others.joined(separator: ", ")) too")
            + (hasConnected
                ? "" : ". Start a node with \"vikdb\", or set -endpoints or VIKDB_ENDPOINTS")
    }

    static func failure(of answer: APIResponse, to request: APIRequest) -> CommandFailure {
        if answer.refusal != nil { return CommandFailure(VikError(answer, toWrite: request.method != .get)) }
        let text = LogText.escaped(String(buffer: answer.body)).prefix(200)
        // A proxy may time out while the node is still processing the write.
        let isUnknown = request.method != .get && answer.status >= 500
        return CommandFailure(
            "not a VikDB response (\(answer.status)): \(text)"
                + (isUnknown ? "; the write may have taken effect, or may still do so" : ""),
            status: isUnknown ? ClusterStatus.unknown : ClusterStatus.refused)
    }

    static let unexpectedAnswer = CommandFailure(
        "not a valid VikDB response", status: ClusterStatus.refused)

    /// Extracts the message from the body of an error response.
    static func reason(in body: ByteBuffer) -> String {
        body.decoded(as: APIResponse.Refusal.self)?.error ?? String(buffer: body)
    }

    /// Sends a request and decodes its JSON response.
    func ask<Answer: Decodable>(
        _ request: APIRequest, for type: Answer.Type
    ) throws(CommandFailure) -> Answer {
        try Self.decode(type, from: try ask(request))
    }

    static func decode<Answer: Decodable>(
        _ type: Answer.Type, from body: ByteBuffer
    ) throws(CommandFailure) -> Answer {
        guard let answer = body.decoded(as: type) else { throw unexpectedAnswer }
        return answer
    }
}
