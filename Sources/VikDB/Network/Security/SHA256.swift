import CVikOpenSSL

/// SHA-256 (FIPS 180-4).
package enum SHA256 {
    /// With `EVP_sha256()`, OpenSSL would look the algorithm up for each digest. It is immutable, and so thread-safe.
    nonisolated(unsafe) private static let algorithm: OpaquePointer? = EVP_MD_fetch(nil, "SHA256", nil)

    package static func digest(of bytes: UnsafeRawBufferPointer) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: Int(SHA256_DIGEST_LENGTH))
        let isDone = EVP_Digest(bytes.baseAddress, bytes.count, &digest, nil, algorithm, nil)
        precondition(isDone == 1, "OpenSSL hashes what is in memory")
        return digest
    }
}
