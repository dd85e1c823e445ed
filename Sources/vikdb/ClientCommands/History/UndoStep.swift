import FoundationEssentials
import VikClient

/// One write of an undo.
struct UndoStep: Sendable {
    let key: VikBytes
    /// Nil to delete the key.
    let value: VikBytes?
    /// The version that the key must still have; 0 if it must not exist.
    let version: UInt64
    /// The value of that version, with which the step can be taken back.
    var replaced: VikBytes?

    /// At least what it adds to a log entry, which has the key in a condition and in an operation.
    var entryBytes: Int {
        let headerBytes = 32
        let valueBytes = value?.data.count ?? 0
        return headerBytes + 2 * key.data.count + valueBytes
    }

    /// Whether it only makes its key permanent again.
    var removesTTL: Bool { value == replaced }

    var action: UndoAction {
        if value == nil { return .delete }
        return version == 0 ? .restore : .revert
    }

    /// The step that takes this one back, after it was written with this version.
    func inverse(writtenAt written: UInt64) -> UndoStep {
        let hasDeleted = value == nil
        return UndoStep(key: key, value: replaced, version: hasDeleted ? 0 : written, replaced: value)
    }
}

extension UndoStep {
    private static let separator = UInt8(ascii: " ")
    /// Stands for nil, and is not Base64.
    private static let none = Data("-".utf8)

    init(_ difference: VikClient.Difference) {
        let after = difference.after
        let currentVersion: UInt64 = after.value == nil ? 0 : after.version
        self.init(key: after.key, value: difference.before?.value, version: currentVersion, replaced: after.value)
    }

    /// The step as a line of a record, with four fields: the version, and in Base64 the key, the value and the replaced
    /// value.
    var line: Data {
        var line = Data("\(version)".utf8)
        for bytes in [key, value, replaced] {
            line.append(Self.separator)
            line.append(bytes?.data.base64EncodedData() ?? Self.none)
        }
        line.append(UInt8(ascii: "\n"))
        return line
    }

    /// Nil unless the text is the ``line`` of a step.
    init?(line: Data) {
        guard line.last == UInt8(ascii: "\n") else { return nil }
        let fields = line.dropLast().split(separator: Self.separator, omittingEmptySubsequences: false)
        guard fields.count == 4, let version = UInt64(String(decoding: fields[0], as: UTF8.self)) else { return nil }
        var decoded: [VikBytes?] = []
        for field in fields.dropFirst() {
            if field == Self.none {
                decoded.append(nil)
            } else {
                guard let bytes = Data(base64Encoded: Data(field)) else { return nil }
                decoded.append(bytes.vikBytes)
            }
        }
        guard let key = decoded[0] else { return nil }
        self.init(key: key, value: decoded[1], version: version, replaced: decoded[2])
    }
}
