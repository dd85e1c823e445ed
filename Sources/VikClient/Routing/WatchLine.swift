import NIOCore

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// One line of `GET /kv/watch`.
struct WatchLine: Sendable {
    struct Content: Decodable, Sendable {
        struct Change: Decodable, Sendable {
            let op: String
            let key: Data
            let value: Data?
            let reason: String?
            let created: UInt64?
            let writes: UInt64?
            let expiresIn: UInt64?
            let lease: UInt64?
        }

        let type: String
        let id: UInt64?
        let changes: [Change]?
        let key: Data?
        let value: Data?
        let version: UInt64?
        let created: UInt64?
        let writes: UInt64?
        let expiresIn: UInt64?
        let lease: UInt64?
        let cluster: String?
        let retryMs: UInt64?
    }

    /// As received, including the newline.
    let text: ByteBuffer
    let content: Content

    init(_ text: ByteBuffer) throws(VikError) {
        guard let content: Content = text.decoded() else { throw .unexpectedResponse() }
        self.text = text
        self.content = content
    }
}
