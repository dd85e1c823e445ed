import CVikOpenSSL

/// SHA-256 (FIPS 180-4).
package enum SHA256 {
    package static func digest(of bytes: UnsafeRawBufferPointer) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: Int(SHA256_DIGEST_LENGTH))
        let isDone = EVP_Digest(bytes.baseAddress, bytes.count, &digest, nil, EVP_sha256(), nil)
        precondition(isDone == 1, "OpenSSL hashes what is in memory")
        return digest
    }
}
