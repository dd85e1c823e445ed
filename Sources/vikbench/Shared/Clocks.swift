import Glibc
import NIOCore

/// Wall-clock and CPU time at one moment; subtract two readings to time the work between them. Take both readings on
/// the same thread, because they include that thread's own CPU time.
struct ClockReading {
    private let time = NIODeadline.now()
    private let processTime: TimeAmount
    private let threadTime: TimeAmount

    init() {
        let usage = processUsage()
        processTime = Self.duration(usage.ru_utime) + Self.duration(usage.ru_stime)
        var thread = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &thread)
        threadTime = .seconds(Int64(thread.tv_sec)) + .nanoseconds(Int64(thread.tv_nsec))
    }

    struct Elapsed {
        var wallTime: TimeAmount
        /// User and system time of all threads.
        var processTime: TimeAmount
        var threadTime: TimeAmount
    }

    func elapsed(until end: ClockReading) -> Elapsed {
        Elapsed(
            wallTime: end.time - time, processTime: end.processTime - processTime,
            threadTime: end.threadTime - threadTime)
    }

    private static func duration(_ time: timeval) -> TimeAmount {
        .seconds(Int64(time.tv_sec)) + .microseconds(Int64(time.tv_usec))
    }
}

/// Conversions to and from the figures of reports and metrics.
extension TimeAmount {
    init(seconds: Double) { self = .nanoseconds(Int64((seconds * 1e9).rounded())) }

    var inSeconds: Double { Double(nanoseconds) / 1e9 }
    var inMicroseconds: Double { Double(nanoseconds) / 1e3 }
}

/// The process's peak resident memory.
enum PeakMemory {
    static var bytes: Int { processUsage().ru_maxrss << 10 }
}

private func processUsage() -> rusage {
    var usage = rusage()
    getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
    return usage
}
