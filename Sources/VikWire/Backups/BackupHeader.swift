import NIOCore

/// The header of a backup file. It is followed by the frames of a snapshot transfer: the offer, the chunks and the end.
package struct BackupHeader: Equatable, Sendable {
    package static let magic: UInt64 = 0x56_69_6b_44_42_62_61_6b  // "VikDBbak"
    package static let version: UInt32 = 1
    package static let byteCount = 48
    private static let staleFlag: UInt32 = 1

    /// The cluster that the state is from.
    package var clusterID: ClusterID
    /// When the backup began, by the clock of the node that wrote it.
    package var time: UnixTime
    /// The node had not confirmed that its state was up to date.
    package var isStale: Bool

    package init(clusterID: ClusterID, time: UnixTime, isStale: Bool) {
        self.clusterID = clusterID
        self.time = time
        self.isStale = isStale
    }

    package func write(into buffer: inout ByteBuffer) {
        let start = buffer.writerIndex
        buffer.writeMultipleIntegers(
            Self.magic, Self.version, isStale ? Self.staleFlag : 0, clusterID.high, clusterID.low, time.seconds,
            UInt32(0))
        buffer.writeInteger(Checksum.crc32(buffer.getSlice(at: start, length: Self.byteCount - 4)!))
    }

    /// Reads the first ``byteCount`` bytes of `buffer`, and removes them.
    ///
    /// - Throws: `.truncated` if there are fewer, `.badChecksum` if they are damaged, `.unknown` if this is not a
    ///   backup or has a later version, `.invalid` if its time is impossible.
    package init(from buffer: inout ByteBuffer) throws(WireError) {
        guard let checked = buffer.getSlice(at: buffer.readerIndex, length: Self.byteCount - 4),
            let (magic, version, flags, high, low, time, reserved, checksum) = buffer.readMultipleIntegers(
                as: (UInt64, UInt32, UInt32, UInt64, UInt64, UInt64, UInt32, UInt32).self)
        else { throw .truncated("backup header") }
        guard magic == Self.magic else { throw .unknown(field: "kind of file", value: magic) }
        let found = Checksum.crc32(checked)
        guard checksum == found else { throw .badChecksum(expected: checksum, found: found) }
        guard version == Self.version else { throw .unknown(field: "backup format", value: UInt64(version)) }
        guard flags & ~Self.staleFlag == 0, reserved == 0 else {
            throw .unknown(field: "backup flags", value: UInt64(flags))
        }
        guard time <= UnixTime.latest.seconds else { throw .invalid("its time is after the year 9999") }
        self.init(clusterID: ClusterID(high: high, low: low), time: UnixTime(seconds: time), isStale: flags != 0)
    }
}
