import CVikOpenSSL
import NIOCore
import VikWire

extension IdempotencyKey {
    /// A key as the gateway makes it for `request`.
    package init(_ key: String, fingerprinting request: ByteBuffer, continuation: [UInt8] = []) {
        self.init(Array(key.utf8), for: request)
        fingerprint = Fingerprint(digest: request.sha256, continuation: continuation)
    }
}

extension ByteBuffer {
    /// The node's own function is in a layer that the tests of lower ones must not depend on.
    package var sha256: [UInt8] {
        var digest = [UInt8](repeating: 0, count: Int(SHA256_DIGEST_LENGTH))
        let isDone = withUnsafeReadableBytes { EVP_Digest($0.baseAddress, $0.count, &digest, nil, EVP_sha256(), nil) }
        precondition(isDone == 1, "cannot compute a digest")
        return digest
    }
}
