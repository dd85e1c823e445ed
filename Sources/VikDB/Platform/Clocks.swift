import Glibc
import NIOCore
import VikWire

/// The time of day, for log timestamps and history. Neither safety nor expiry depends on it (invariant 37).
package enum WallClock {
    package static var now: UnixTime {
        // Not `time()`, which lags by up to a timer interrupt: a write just after a second began would be labelled with
        // the second before, and a restore to that time would include it.
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        return UnixTime(seconds: UInt64(max(0, now.tv_sec)))
    }

    /// The current time in RFC 3339 format, in UTC with milliseconds.
    package static var timestamp: String {
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        return text(ofSecond: now.tv_sec) + "." + String(now.tv_nsec / 1_000_000, width: 3) + "Z"
    }

    /// Formats a time as RFC 3339, in UTC. That format ends at ``UnixTime/latest``, and later times are shown as that.
    package static func text(of time: UnixTime) -> String {
        text(ofSecond: Int(min(time, .latest).seconds)) + "Z"
    }

    /// Formats seconds since 1970 in UTC, with `strftime`. Names are English, since no program here sets a locale.
    package static func text(ofSecond second: Int, format: String = "%04Y-%m-%dT%T") -> String {
        var second: Int = second
        var fields = tm()
        gmtime_r(&second, &fields)
        return String(unsafeUninitializedCapacity: 64) { buffer in
            buffer.withMemoryRebound(to: CChar.self) { strftime($0.baseAddress!, $0.count, format, &fields) }
        }
    }
}

/// The clock for metrics and timeouts. No consensus decision depends on it (invariant 37).
package enum MonotonicClock {
    package static var now: MonotonicInstant { read(CLOCK_MONOTONIC) }

    /// A reading of another clock, which also runs while the machine is suspended.
    package static var nowIncludingSuspension: MonotonicInstant { read(CLOCK_BOOTTIME) }

    private static func read(_ clock: clockid_t) -> MonotonicInstant {
        var time = timespec()
        clock_gettime(clock, &time)
        return MonotonicInstant(nanoseconds: UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec))
    }
}

extension TimeAmount {
    /// Rounded toward zero.
    package var wholeMilliseconds: Int64 { nanoseconds / 1_000_000 }

    /// Rounded toward zero.
    package var wholeSeconds: Int64 { nanoseconds / 1_000_000_000 }
}

extension timespec {
    package init(_ duration: TimeAmount) {
        self.init(tv_sec: Int(duration.wholeSeconds), tv_nsec: Int(duration.nanoseconds % 1_000_000_000))
    }
}

/// Blocks this thread, so never call it on an event loop. A signal's handler ends the sleep early.
package func sleepThread(for duration: TimeAmount) {
    var time = timespec(duration)
    nanosleep(&time, nil)
}
