import VikText

/// Makes the idempotency keys of writes that are sent one after another. The cluster remembers only the last of them.
struct IdempotencySlot {
    /// Empty until the first write.
    private var id: String = ""
    private var number: UInt64 = 0

    /// Its tail is random, so that the clone of a process never gets the response to its original's write.
    mutating func nextKey() -> String {
        if id.isEmpty { id = Self.randomDigits() + Self.randomDigits() }
        number += 1
        return "slot.\(id).\(number).\(Self.randomDigits())"
    }

    private static func randomDigits() -> String {
        withUnsafeBytes(of: UInt64.random(in: 0 ... .max)) { Hex.encode($0) }
    }
}
