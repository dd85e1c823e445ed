extension [UInt8] {
    /// Encodes the fields of a record in one allocation, which matters because every renewal writes a record.
    init(bigEndian numbers: UInt64...) {
        self.init(repeating: 0, count: 8 * numbers.count)
        withUnsafeMutableBytes { bytes in
            for (place, number) in numbers.enumerated() {
                bytes.storeBytes(of: number.bigEndian, toByteOffset: 8 * place, as: UInt64.self)
            }
        }
    }
}
