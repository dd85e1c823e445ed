import Glibc
import Synchronization

/// Free ports for listeners. They are below 32768, outside the kernel's ephemeral range, so a free port stays free
/// until a node listens on it. No port is handed out twice, and each process takes its ports from blocks that it has
/// reserved.
package enum Ports {
    private static let blockSize = 100
    /// `vikbench` picks its ports from 20000 up, without a reservation. And no port here contains one that tests
    /// replace in the manual's commands, such as 8080.
    private static let blocks = Array(stride(from: 12_000, to: 18_000, by: blockSize))
    private static let unused = Mutex(0..<0)

    package static func take(_ count: Int) -> [Int] {
        (0..<count).map { _ in take() }
    }

    package static func take() -> Int {
        unused.withLock { unused in
            while true {
                while let port = unused.popFirst() {
                    if isFree(port) { return port }
                }
                guard let block = blocks.shuffled().first(where: { Reservation.claim("ports-\($0)") }) else {
                    preconditionFailure("no port between 12000 and 17999 is free")
                }
                unused = block..<block + blockSize
            }
        }
    }

    /// Without SO_REUSEADDR, so that ports with connections in TIME_WAIT are left alone.
    private static func isFree(_ port: Int) -> Bool {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        precondition(descriptor >= 0, "cannot open a socket")
        defer { close(descriptor) }
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = in_port_t(port).bigEndian
        return withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0
            }
        }
    }
}
