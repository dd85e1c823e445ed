import FoundationEssentials
import VikClient
import VikWire

/// Records that are written together.
package struct ImportBatch {
    /// The last one for each key.
    package private(set) var records: [ImportRecord] = []
    private var positions: [VikBytes: Int] = [:]
    private var bytes: Int = 0

    /// What a record of the largest size adds to a transaction.
    private static let maxRecordBytes: Int = WireLimits.maxKeyBytes + WireLimits.maxValueBytes + overheadBytes
    private static let overheadBytes: Int = 32

    package init() {}

    var hasRoom: Bool { bytes + Self.maxRecordBytes <= WireLimits.maxCommandPayloadBytes }

    package mutating func append(_ record: ImportRecord) {
        bytes += record.key.data.count + record.value.data.count + Self.overheadBytes
        if let earlier = positions[record.key] {
            records[earlier] = record
        } else {
            positions[record.key] = records.count
            records.append(record)
        }
    }
}
