#if canImport(Darwin)
    import Darwin
#elseif canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#elseif canImport(Android)
    import Android
#endif

extension Span<UInt8> {
    @inlinable
    package func hasPrefix(_ prefix: StaticString) -> Bool {
        guard count >= prefix.utf8CodeUnitCount else { return false }
        return prefix.withUTF8Buffer { prefix in
            for offset in 0..<prefix.count where self[offset] != prefix[offset] { return false }
            return true
        }
    }

    /// The offset of the first `byte` at or after `start`.
    @inlinable
    package func firstOffset(of byte: UInt8, from start: Int = 0) -> Int? {
        guard start < count else { return nil }
        return extracting(start..<count).withUnsafeBytes { rest in
            memchr(rest.baseAddress!, Int32(byte), rest.count).map {
                start + (UnsafeRawPointer($0) - rest.baseAddress!)
            }
        }
    }
}

extension String {
    /// A copy of `bytes`, with replacement characters for invalid UTF-8.
    @inlinable
    package init(copying bytes: Span<UInt8>) {
        self = bytes.withUnsafeBufferPointer { String(decoding: $0, as: UTF8.self) }
    }
}

extension Array {
    /// The client supports macOS 15, where an array has no `span`.
    @inlinable
    func withSpan<Result, Failure>(_ body: (Span<Element>) throws(Failure) -> Result) throws(Failure) -> Result {
        try withUnsafeBufferPointer { elements throws(Failure) in try body(elements.span) }
    }
}
