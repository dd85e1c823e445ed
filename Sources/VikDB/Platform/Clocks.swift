import Glibc
import VikWire

/// The time of day, for log timestamps and history. Neither safety nor expiry depends on it (invariant 37).
package enum WallClock {
    package static var now: UnixTime { UnixTime(seconds: UInt64(max(0, time(nil)))) }

    /// The current time in RFC 3339 format, in UTC with milliseconds.
    package static var timestamp: String {
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        return text(ofSecond: now.tv_sec) + "." + String(now.tv_nsec / 1_000_000, width: 3) + "Z"
    }

    /// Formats a time as RFC 3339, in UTC.
    package static func text(of time: UnixTime) -> String {
        text(ofSecond: Int(clamping: time.seconds)) + "Z"
    }

    private static func text(ofSecond second: Int) -> String {
        var second = second
        var fields = tm()
        gmtime_r(&second, &fields)
        let date = [
            String(fields.tm_year + 1900, width: 4), String(fields.tm_mon + 1, width: 2),
            String(fields.tm_mday, width: 2),
        ]
        let time = [fields.tm_hour, fields.tm_min, fields.tm_sec].map { String($0, width: 2) }
        return date.joined(separator: "-") + "T" + time.joined(separator: ":")
    }
}

/// The clock for metrics and timeouts. No consensus decision depends on it (invariant 37).
package enum MonotonicClock {
    /// Nanoseconds since an arbitrary moment in the past.
    package static var nanoseconds: UInt64 { nanoseconds(of: CLOCK_MONOTONIC) }

    /// The same, including the time during which the machine was suspended.
    static var nanosecondsSinceBoot: UInt64 { nanoseconds(of: CLOCK_BOOTTIME) }

    private static func nanoseconds(of clock: clockid_t) -> UInt64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }
}
