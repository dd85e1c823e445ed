/// For commands that compare what different nodes report.
extension VikClient {
    /// Whether requests carry an access token.
    package var hasToken: Bool { (try? pool.get())?.dialer.token != nil }

    /// Sends a request once, to one of the client's ``endpoints`` only, on a connection of its own.
    package func send<Body: Decodable>(
        _ request: APIRequest, to endpoint: APITarget, for type: Body.Type
    ) async throws(VikError) -> Body {
        var router = RequestRouter([endpoint], try pool.get().dialer)
        return try await router.send(request, until: .now, isStrict: false).decoded(type, answering: request)
    }
}
