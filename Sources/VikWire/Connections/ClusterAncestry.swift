/// The id of a recovered cluster carries its ancestry: 6 random bytes, a generation of 2, and the last 8 of the id
/// before it. To everything else ids are opaque, so earlier builds and backups carry this unchanged.
extension ClusterID {
    /// It starts anywhere, and wraps around.
    private var generation: UInt16 { UInt16(truncatingIfNeeded: high) }

    /// Whether this cluster was recovered from the same founded one as `other`, and later.
    package func succeeds(_ other: ClusterID) -> Bool {
        guard self != .zero, other != .zero, low == other.low else { return false }
        return Int16(bitPattern: generation &- other.generation) > 0
    }

    /// A new id that succeeds this one.
    package func successor(using generator: inout some RandomNumberGenerator) -> ClusterID {
        ClusterID(high: generator.next() << 16 | UInt64(generation &+ 1), low: low)
    }
}
