import NIOCore

/// A value that is encoded as one big-endian integer.
public protocol WireInteger<RawValue> {
    associatedtype RawValue: FixedWidthInteger
    init(rawValue: RawValue)
    var rawValue: RawValue { get }
}

extension LogIndex: WireInteger {}
extension Term: WireInteger {}

extension ByteBuffer {
    @inlinable public mutating func writeInteger(_ value: some WireInteger) { writeInteger(value.rawValue) }

    @inlinable public mutating func readInteger<Value: WireInteger>(as: Value.Type = Value.self) -> Value? {
        readInteger(as: Value.RawValue.self).map(Value.init(rawValue:))
    }
}
