import Glibc

/// Writes all of `bytes`, however many calls that takes.
///
/// - Parameter offset: nil for the descriptor's own position.
/// - Returns: the error code of a failure, which `errno` has too.
package func writeAll(_ bytes: UnsafeRawBufferPointer, to descriptor: Int32, at offset: Int? = nil) -> Int32? {
    var done: Int = 0
    while done < bytes.count {
        let rest = UnsafeRawBufferPointer(rebasing: bytes[done...])
        let count: Int =
            offset.map { pwrite(descriptor, rest.baseAddress, rest.count, $0 + done) }
            ?? write(descriptor, rest.baseAddress, rest.count)
        if count == 0 { errno = EIO }
        guard count > 0 || errno == EINTR else { return errno }
        done += max(count, 0)
    }
    return nil
}
