/// Why a node did not begin a streaming response, such as a watch or a backup.
package enum StreamFailure: Error {
    /// No connection was made, so nothing was sent.
    case notConnected(ConnectionError)
    /// The connection failed or timed out before the response began.
    case noResponse(ConnectionError)
    /// The response has a status other than 200. It includes its body.
    case rejected(APIResponse)

    /// Whether the same node may accept the same request later. Otherwise only another node may.
    package var isTemporary: Bool {
        switch self {
        case .notConnected, .noResponse: true
        case .rejected(let response): response.isTemporaryFailure
        }
    }
}

extension Dialer {
    /// Sends a GET request on a connection of its own, and waits until the response begins.
    ///
    /// - Returns: the connection, from which the caller reads the body piece by piece.
    func openStream(
        _ path: String, at target: APITarget, route: String?, round: Int, connectLimit: WaitLimit,
        responseLimit: WaitLimit
    ) async throws(StreamFailure) -> NodeConnection {
        let connection: NodeConnection
        do throws(ConnectionError) {
            connection = try await NodeConnection(to: target, route: route, round: round, self, connectLimit)
        } catch {
            throw .notConnected(error)
        }
        var response: APIResponse
        do throws(ConnectionError) {
            response = try await connection.send(APIRequest(.get, path), responseLimit)
            if response.status == 200 { return connection }
            response.body = try await connection.body(responseLimit)
        } catch {
            throw .noResponse(error)
        }
        throw .rejected(response)
    }
}
