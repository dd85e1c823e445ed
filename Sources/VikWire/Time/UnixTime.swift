/// A time on a machine's wall clock.
package struct UnixTime: Comparable, Hashable, Sendable, CustomStringConvertible {
    /// Since 1970.
    package let seconds: UInt64

    package init(seconds: UInt64) { self.seconds = seconds }

    /// The last second of the year 9999, which is as far as RFC 3339 goes.
    package static let latest = UnixTime(seconds: 253_402_300_799)

    /// Adds the whole seconds of `duration`, which must not be negative.
    package func adding(_ duration: Duration) -> UnixTime { UnixTime(seconds: seconds + duration.wholeSeconds) }

    /// Zero if `earlier` is not earlier.
    package func duration(since earlier: UnixTime) -> Duration { .seconds(seconds - min(seconds, earlier.seconds)) }

    package var description: String { String(seconds) }

    package static func < (left: Self, right: Self) -> Bool { left.seconds < right.seconds }
}

extension UnixTime {
    /// Parses an RFC 3339 time such as `2026-03-01T12:00:00+01:00`, without its fraction of a second. The zone may
    /// follow a space, and lack its colon or its minutes, as `date` and PostgreSQL print it.
    ///
    /// - Returns: nil if the text is anything else, or the time is before 1970.
    package init?(rfc3339 text: some Collection<UInt8>) {
        let text = Array(text)
        /// The decimal number at `start`. It must be in `range` and, unless `marks` is empty, precede one of those.
        func number(at start: Int, digits: Int = 2, in range: ClosedRange<Int>, before marks: String = "") -> Int? {
            let end = start + digits
            guard end <= text.count, text[start..<end].allSatisfy(Self.isDigit) else { return nil }
            if !marks.isEmpty {
                guard end < text.count, marks.utf8.contains(text[end]) else { return nil }
            }
            var number: Int = 0
            for digit in text[start..<end] { number = 10 * number + Int(digit - UInt8(ascii: "0")) }
            return range ~= number ? number : nil
        }
        // The last day of 1969 may already be 1970 in UTC.
        guard let year = number(at: 0, digits: 4, in: 1_969...9_999, before: "-"),
            let month = number(at: 5, in: 1...12, before: "-"),
            let day = number(at: 8, in: 1...Self.daysOfMonths(in: year)[month - 1], before: "Tt "),
            let hour = number(at: 11, in: 0...23, before: ":"), let minute = number(at: 14, in: 0...59, before: ":"),
            let second = number(at: 17, in: 0...60, before: ".Zz+- ")
        else { return nil }

        let endOfSeconds = 19
        var zone = text[endOfSeconds...]
        if zone.first == UInt8(ascii: ".") {
            let fraction = zone.dropFirst().prefix(while: Self.isDigit)
            guard !fraction.isEmpty else { return nil }
            zone = text[fraction.endIndex...]
        }
        if zone.starts(with: " +".utf8) || zone.starts(with: " -".utf8) { zone = zone.dropFirst() }
        guard let sign = zone.first else { return nil }
        var zoneSeconds: Int = 0
        let isUTC = zone.count == 1 && "Zz".utf8.contains(sign)
        if !isUTC {
            let hasColon = zone.count == "+01:00".utf8.count
            let hasMinutes: Bool = hasColon || zone.count == "+0100".utf8.count
            guard hasMinutes || zone.count == "+01".utf8.count else { return nil }
            // A form decodes an unescaped plus as a space.
            guard "+- ".utf8.contains(sign),
                let hours = number(at: zone.startIndex + 1, in: 0...23, before: hasColon ? ":" : ""),
                let minutes = hasMinutes ? number(at: zone.endIndex - 2, in: 0...59) : 0
            else { return nil }
            zoneSeconds = Self.totalSeconds(hours: hours, minutes: minutes)
            if sign == UInt8(ascii: "-") { zoneSeconds.negate() }
        }

        let days = Self.daysSince1970(year: year, month: month, day: day)
        // Unix time has no leap seconds, so one counts as the second before it.
        let localSeconds: Int = Self.totalSeconds(hours: 24 * days + hour, minutes: minute) + min(second, 59)
        guard let seconds = UInt64(exactly: localSeconds - zoneSeconds) else { return nil }
        self.init(seconds: seconds)
    }

    /// Parses an RFC 3339 time, or `@` and the seconds since 1970, without any fraction of a second.
    init?(text: some Collection<UInt8>) {
        guard text.first == UInt8(ascii: "@") else {
            self.init(rfc3339: text)
            return
        }
        let parts = text.dropFirst().split(separator: UInt8(ascii: "."), maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.allSatisfy({ !$0.isEmpty && $0.allSatisfy(Self.isDigit) }),
            let seconds = UInt64(String(decoding: parts[0], as: UTF8.self)), seconds <= Self.latest.seconds
        else { return nil }
        self.init(seconds: seconds)
    }

    static func isDigit(_ byte: UInt8) -> Bool { UInt8(ascii: "0")...UInt8(ascii: "9") ~= byte }

    private static func totalSeconds(hours: Int, minutes: Int) -> Int { 3_600 * hours + 60 * minutes }

    /// Negative for a date before 1970. Months and days count from 1.
    private static func daysSince1970(year: Int, month: Int, day: Int) -> Int {
        func leapYears(through year: Int) -> Int { year / 4 - year / 100 + year / 400 }
        let leapDays: Int = leapYears(through: year - 1) - leapYears(through: 1_969)
        let daysBeforeYear: Int = 365 * (year - 1_970) + leapDays
        let daysBeforeMonth: Int = daysOfMonths(in: year).prefix(month - 1).reduce(0, +)
        return daysBeforeYear + daysBeforeMonth + day - 1
    }

    private static func daysOfMonths(in year: Int) -> [Int] {
        let isLeapYear = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
        return [31, isLeapYear ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]
    }
}
