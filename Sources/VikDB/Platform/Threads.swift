import CVikLinux
import Glibc
import NIOCore

/// The number of cores that this process may use, given its affinity and its control group's quota.
package func usableCores() -> Int {
    let allowed = Int(vik_allowed_cores())
    return max(1, allowed > 0 ? min(allowed, System.coreCount) : System.coreCount)
}

/// Names the calling thread, as shown by `top -H`. Uses /proc, because Swift's Glibc module lacks `pthread_setname_np`;
/// without /proc the thread keeps the name of the process. Linux allows 15 bytes.
package func nameThread(_ name: String) {
    let descriptor = open("/proc/thread-self/comm", O_WRONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return }
    _ = Array(name.utf8.prefix(15)).withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
    close(descriptor)
}
