import VikWire

/// Decodes the Base64 in a request's target or in etcd's messages, which may use either alphabet.
enum ClientBase64 {
    /// - Parameter failure: returns the response for the reason why `text` is not Base64.
    static func decode(
        _ text: Span<UInt8>, or failure: (_ reason: String) -> HTTPFailure
    ) throws(HTTPFailure) -> [UInt8] {
        do throws(Base64.Failure) {
            return try Base64.decode(text, .either)
        } catch {
            throw failure(error.sentence)
        }
    }
}
