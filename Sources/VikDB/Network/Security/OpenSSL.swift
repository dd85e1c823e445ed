import CVikOpenSSL

package enum OpenSSL {
    /// By default, `exit` frees the library's state while other threads may still be in a handshake. A program calls
    /// this before it first uses the library.
    package static func disableCleanupAtExit() {
        OPENSSL_init_crypto(UInt64(OPENSSL_INIT_NO_ATEXIT), nil)
    }
}
