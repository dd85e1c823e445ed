import Glibc
import Testing
import VikPlatform
import VikWire

@Suite struct WallClockTests {
    private func preciseTime() -> timespec {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return time
    }

    @Test func clockDoesNotLagAtTheStartOfASecond() {
        let start = preciseTime()
        // Sleeps until shortly before the next second, and then spins, so that the clock is read as that second begins.
        usleep(UInt32(max(0, 980_000 - start.tv_nsec / 1_000)))
        while preciseTime().tv_sec == start.tv_sec {}
        #expect(WallClock.now.seconds > UInt64(start.tv_sec))
    }
}
