import Glibc
import Logging
import VikDB
import VikGateway

/// This process's file descriptor limit, and how much of it clients may use.
struct DescriptorLimit {
    /// Descriptors reserved for files, peers and event loops. Open tables alone may take more than half of them.
    static let nodeDescriptors = 448
    /// Descriptors that an event loop needs, reserved for each of `-http-threads` beyond the first.
    static let descriptorsPerThread = 3
    /// A node that could not serve this many clients at a time does not start.
    static let minConnections = 64

    /// The number of descriptors that this process may have.
    let count: Int

    /// Raises the limit of this process as far as permitted and returns it.
    static func raised() -> DescriptorLimit {
        let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
        var limits = rlimit()
        precondition(getrlimit(resource, &limits) == 0, "getrlimit knows RLIMIT_NOFILE")
        var raised = limits
        raised.rlim_cur = limits.rlim_max
        // This may fail if the system maximum has since been lowered, in which case the old limit remains.
        if setrlimit(resource, &raised) == 0 { limits = raised }
        return DescriptorLimit(count: Int(clamping: limits.rlim_cur))
    }

    /// How many more tables may stay open: half of the unused descriptors, up to a terabyte's worth.
    func extraTables(connections: Int, httpThreads: Int) -> Int {
        let needed = Self.reserved(httpThreads: httpThreads) + connections + ConnectionBudget.reserve(for: connections)
        return min(max(count - needed, 0) / 2, 16_384)
    }

    private static func reserved(httpThreads: Int) -> Int { nodeDescriptors + (httpThreads - 1) * descriptorsPerThread }

    /// The number of API connections to allow on all listeners together, at most `wanted`, so that idle clients cannot
    /// take the descriptors that files need. The reserve for operators and probes comes on top.
    ///
    /// - Throws: `.descriptors` if fewer than ``minConnections`` would be left.
    func connections(wanted: Int, httpThreads: Int, logger: Logger) throws(StartError) -> Int {
        let left = Self.reserved(httpThreads: httpThreads)
        let needed = left + Self.minConnections + ConnectionBudget.reserve(for: Self.minConnections)
        guard count >= needed else { throw .descriptors(limit: count, needed: needed) }
        var room = min(wanted, count - left)
        // The reserve is a fraction of the result, so this takes a few steps.
        while room + ConnectionBudget.reserve(for: room) > count - left {
            room -= max(1, (room + ConnectionBudget.reserve(for: room) - (count - left)) / 2)
        }
        guard room < wanted else { return wanted }
        logger.warning(
            """
            the limit of \(count) file descriptors leaves room for \(room) API connections, not for the \(wanted) of \
            -max-connections: raise it (ulimit -n, or LimitNOFILE= of systemd) or lower -max-connections
            """)
        return room
    }
}
