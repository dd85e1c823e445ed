import Glibc
import VikTestSupport

/// Nanoseconds on the clock that all threads and processes of a machine share.
func monotonicNanoseconds() -> UInt64 {
    var now = timespec()
    clock_gettime(CLOCK_MONOTONIC, &now)
    return UInt64(now.tv_sec) * 1_000_000_000 + UInt64(now.tv_nsec)
}

func secondsSince(_ start: UInt64) -> Double {
    Double(monotonicNanoseconds() - start) / 1e9
}

/// Repeats a request while it gets 503, which an election or a slow sync can cause at any time on a busy machine.
func retryingUnavailable(
    _ what: @autoclosure () -> String, _ request: () throws -> HTTPAnswer
) throws -> HTTPAnswer {
    var last = ""
    return try poll(for: "\(what()) (last response: \(last))") { () throws -> HTTPAnswer? in
        let answer = try request()
        last = answer.text
        return answer.status == 503 ? nil : answer
    }
}
