extension NodeSettings {
    /// More HTTP loops than this would only wait for the node's single loop.
    private static let maxDefaultHTTPThreads = 4
    /// The other cores are for the node's loop, its lanes and the kernel.
    private static let coresPerHTTPThread = 4

    /// Chooses the number of HTTP threads for this many cores, and divides the memory limits of one thread among them.
    package mutating func deriveHTTPThreads(cores: Int) {
        let affordable = min(gateway.maxCollectedBytes, gateway.maxUnsentBytes) / GatewayOptions.minMemory
        httpThreads = max(1, min(cores / Self.coresPerHTTPThread, Self.maxDefaultHTTPThreads, affordable))
        gateway.sharingLoops = httpThreads
        gateway.maxCollectedBytes /= httpThreads
        gateway.maxUnsentBytes /= httpThreads
    }
}
