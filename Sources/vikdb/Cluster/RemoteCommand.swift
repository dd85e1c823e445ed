import ArgumentParser
import Glibc
import NIOCore
import VikClient
import VikDB

/// A command that sends requests to a cluster.
protocol RemoteCommand: Subcommand {
    var cluster: ClusterFlags { get }
    /// - Throws: ``CommandFailure`` with one of the ``ClusterStatus``.
    func run(_ client: ClusterClient) throws(CommandFailure)
}

extension RemoteCommand {
    func execute() -> Int32 {
        CommandFailure.report(as: Self.configuration.commandName ?? "") { () throws(CommandFailure) in
            try run(try cluster.client())
        }
    }
}

/// The exit statuses of commands that ask a cluster.
enum ClusterStatus {
    static let notFound: Int32 = 1
    static let conditionFailed: Int32 = 2
    /// A write may or may not have taken effect.
    static let unknown: Int32 = 3
    /// No node serves the request.
    static let unavailable: Int32 = 4
    static let refused: Int32 = 5

    /// Passes on why a file of this machine could not be used, with a status that no answer of a cluster has.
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
    /// - Returns: the body of the answer.
    /// - Throws: ``CommandFailure`` if the cluster has not done it.
    func ask(_ request: APIRequest) throws(CommandFailure) -> ByteBuffer {
        let answer = try answer(to: request)
        if answer.status == 200 { return answer.body }
        throw Self.failure(of: answer, to: request)
    }

    /// The same, whatever the answer is.
    ///
    /// - Throws: ``CommandFailure`` if there is none.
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

    /// What happened at the last endpoint, with the names of all, and what to do if there is no node at any.
    static func sentence(after trouble: String, _ endpoints: [APITarget], hasConnected: Bool) -> String {
        let others = endpoints.map(\.description).filter { !trouble.contains($0) }
        return trouble + (others.isEmpty ? "" : "; tried \(others.joined(separator: ", ")) too")
            + (hasConnected
                ? "" : ". Start a node with \"vikdb\", or name others in -endpoints or VIKDB_ENDPOINTS")
    }

    static func failure(of answer: APIResponse, to request: APIRequest) -> CommandFailure {
        if answer.refusal != nil { return CommandFailure(VikError(answer, toWrite: request.method != .get)) }
        let text = LogText.escaped(String(buffer: answer.body)).prefix(200)
        // A proxy gives up sooner than the node that it has passed the write to.
        let isUnknown = request.method != .get && answer.status >= 500
        return CommandFailure(
            "not a VikDB response (\(answer.status)): \(text)"
                + (isUnknown ? "; the write may have taken effect, or may still do so" : ""),
            status: isUnknown ? ClusterStatus.unknown : ClusterStatus.refused)
    }

    static let unexpectedAnswer = CommandFailure(
        "the answer is not what a node of VikDB sends", status: ClusterStatus.refused)

    /// Why a node has not done a request, from the body of its answer.
    static func reason(in body: ByteBuffer) -> String {
        body.decoded(as: APIResponse.Refusal.self)?.error ?? String(buffer: body)
    }

    /// Sends a request that is answered with a JSON object.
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
