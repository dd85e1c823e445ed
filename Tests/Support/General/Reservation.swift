import Glibc

/// Claims on names that test processes on one machine must not share, such as ports and subnets.
package enum Reservation {
    /// Claims `name` until this process ends. Returns false if any process has claimed it already.
    ///
    /// The claim is a socket in the abstract namespace, so nothing is left behind, even after a crash.
    package static func claim(_ name: String) -> Bool {
        let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        precondition(descriptor >= 0, "cannot open a socket")
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: "\0vikdb-test-\(name)".utf8) }
        let isBound = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size)) == 0
            }
        }
        if !isBound { close(descriptor) }
        return isBound
    }
}
