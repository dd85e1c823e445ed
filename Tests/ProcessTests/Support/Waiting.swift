import Glibc

/// Nanoseconds on the clock that all threads and processes of a machine share.
func monotonicNanoseconds() -> UInt64 {
    var now = timespec()
    clock_gettime(CLOCK_MONOTONIC, &now)
    return UInt64(now.tv_sec) * 1_000_000_000 + UInt64(now.tv_nsec)
}

func secondsSince(_ start: UInt64) -> Double {
    Double(monotonicNanoseconds() - start) / 1e9
}
