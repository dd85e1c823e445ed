import CVikOpenSSL
import Glibc
import NIOSSL

/// A private key with its public key.
struct KeyPair: ~Copyable {
    let pointer: OpaquePointer

    /// Generates a P-256 key pair.
    init() {
        let context = EVP_PKEY_CTX_new_id(EVP_PKEY_EC, nil)
        defer { EVP_PKEY_CTX_free(context) }
        var pair: OpaquePointer?
        let isMade =
            EVP_PKEY_keygen_init(context) > 0
            && EVP_PKEY_CTX_set_ec_paramgen_curve_nid(context, NID_X9_62_prime256v1) > 0
            && EVP_PKEY_keygen(context, &pair) > 0
        guard isMade, let pair else { preconditionFailure("OpenSSL makes keys of P-256") }
        pointer = pair
    }

    init?(pem: [UInt8]) {
        // Without a callback, OpenSSL would prompt on the terminal for the password of an encrypted key.
        let read = OpenSSLText.reading(pem) { PEM_read_bio_PrivateKey($0, nil, { _, _, _, _ in -1 }, nil) }
        guard let read else { return nil }
        pointer = read
    }

    deinit {
        EVP_PKEY_free(pointer)
    }

    var pem: [UInt8] {
        let pointer = self.pointer
        return OpenSSLText.written { PEM_write_bio_PKCS8PrivateKey($0, pointer, nil, nil, 0, nil, nil) }
    }

    var der: [UInt8] {
        let pointer = self.pointer
        return DER.encoded { i2d_PrivateKey(pointer, $0) }
    }
}

/// Reads and writes OpenSSL's text formats, such as keys and certificates in PEM.
enum OpenSSLText {
    /// - Parameter read: parses an object from the BIO, or returns nil.
    static func reading(_ text: [UInt8], _ read: (OpaquePointer?) -> OpaquePointer?) -> OpaquePointer? {
        text.withUnsafeBytes { bytes in
            let memory = BIO_new_mem_buf(bytes.baseAddress, Int32(bytes.count))
            defer { BIO_free(memory) }
            defer { ERR_clear_error() }
            return read(memory)
        }
    }

    /// - Parameters:
    ///   - maxBytes: longer output is truncated.
    ///   - write: writes to the BIO, and returns 1.
    static func written(maxBytes: Int = .max, _ write: (OpaquePointer?) -> Int32) -> [UInt8] {
        let memory = BIO_new(BIO_s_mem())
        defer { BIO_free(memory) }
        precondition(write(memory) == 1, "OpenSSL writes to memory")
        var text = [UInt8](repeating: 0, count: min(BIO_ctrl_pending(memory), maxBytes))
        guard !text.isEmpty else { return [] }
        let count = BIO_read(memory, &text, Int32(text.count))
        precondition(count == text.count, "OpenSSL reads what it has written")
        return text
    }
}

/// OpenSSL's binary form of keys and certificates.
enum DER {
    /// - Parameter encode: returns the encoded length, and writes the bytes if given a destination.
    static func encoded(_ encode: (UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>?) -> Int32) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: Int(encode(nil)))
        bytes.withUnsafeMutableBufferPointer { buffer in
            var end = buffer.baseAddress
            precondition(encode(&end) == buffer.count, "OpenSSL encodes what it has measured")
        }
        return bytes
    }
}
