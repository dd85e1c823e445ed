/// A time on a machine's wall clock.
package struct UnixTime: Comparable, Hashable, Sendable, CustomStringConvertible {
    /// Since 1970.
    package let seconds: UInt64

    package init(seconds: UInt64) { self.seconds = seconds }

    /// The last second of the year 9999, which is as far as RFC 3339 goes.
    package static let latest = UnixTime(seconds: 253_402_300_799)

    package func adding(seconds: UInt64) -> UnixTime { UnixTime(seconds: self.seconds + seconds) }

    package var description: String { String(seconds) }

    package static func < (left: Self, right: Self) -> Bool { left.seconds < right.seconds }
}

extension UnixTime {
    /// Parses an RFC 3339 time such as `2026-03-01T12:00:00+01:00`, without its fraction of a second. The zone may
    /// lack its colon, as `date +%z` prints it.
    ///
    /// - Returns: nil if the text is anything else, or the time is before 1970.
    package init?(rfc3339 text: some Collection<UInt8>) {
        let text = Array(text)
        func number(at start: Int, digits: Int = 2, in range: ClosedRange<Int>, before marks: String = "") -> Int? {
            let end = start + digits
            guard end <= text.count, text[start..<end].allSatisfy(Self.isDigit),
                marks.isEmpty || end < text.count && marks.utf8.contains(text[end])
            else { return nil }
            let number = text[start..<end].reduce(0) { 10 * $0 + Int($1 - UInt8(ascii: "0")) }
            return range ~= number ? number : nil
        }
        guard let year = number(at: 0, digits: 4, in: 1_969...9_999, before: "-"),
            let month = number(at: 5, in: 1...12, before: "-"),
            let day = number(at: 8, in: 1...Self.daysOfMonths(in: year)[month - 1], before: "Tt "),
            let hour = number(at: 11, in: 0...23, before: ":"), let minute = number(at: 14, in: 0...59, before: ":"),
            let second = number(at: 17, in: 0...60, before: ".Zz+- ")
        else { return nil }
        let zone = text[19] == UInt8(ascii: ".") ? text[20...].drop(while: Self.isDigit) : text[19...]
        guard zone.startIndex != 20, let sign = zone.first else { return nil }
        var offset = 0
        if zone.count != 1 || sign | 0x20 != UInt8(ascii: "z") {
            // A form decodes an unescaped plus as a space.
            let hasColon = zone.count == 6
            guard hasColon || zone.count == 5, "+- ".utf8.contains(sign),
                let hours = number(at: zone.startIndex + 1, in: 0...23, before: hasColon ? ":" : ""),
                let minutes = number(at: zone.endIndex - 2, in: 0...59)
            else { return nil }
            offset = (sign == UInt8(ascii: "-") ? -60 : 60) * (60 * hours + minutes)
        }
        func leapDays(through year: Int) -> Int { year / 4 - year / 100 + year / 400 }
        let daysBeforeYear = 365 * (year - 1_970) + leapDays(through: year - 1) - leapDays(through: 1_969)
        let days = daysBeforeYear + Self.daysOfMonths(in: year).prefix(month - 1).reduce(0, +) + day - 1
        guard let seconds = UInt64(exactly: 86_400 * days + 3_600 * hour + 60 * minute + min(second, 59) - offset)
        else {
            return nil
        }
        self.init(seconds: seconds)
    }

    /// Parses an RFC 3339 time, or `@` and the seconds since 1970, as `date -d` does.
    package init?(text: some Collection<UInt8>) {
        guard text.first == UInt8(ascii: "@") else {
            self.init(rfc3339: text)
            return
        }
        let digits = text.dropFirst()
        guard digits.allSatisfy(Self.isDigit), let seconds = UInt64(String(decoding: digits, as: UTF8.self)),
            seconds <= Self.latest.seconds
        else { return nil }
        self.init(seconds: seconds)
    }

    private static func isDigit(_ byte: UInt8) -> Bool { UInt8(ascii: "0")...UInt8(ascii: "9") ~= byte }

    private static func daysOfMonths(in year: Int) -> [Int] {
        let isLeapYear = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
        return [31, isLeapYear ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]
    }
}
