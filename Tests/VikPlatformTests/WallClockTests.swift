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

    @Test(arguments: [UnixTime.latest.seconds, 67_768_036_191_676_000, .max])
    func timesAfterTheYear9999AreShownAsItsLastSecond(_ seconds: UInt64) {
        #expect(WallClock.text(of: UnixTime(seconds: seconds)) == "9999-12-31T23:59:59Z")
    }

    @Test func clockDoesNotLagAtTheStartOfASecond() {
        let start = preciseTime()
        // Sleeps until shortly before the next second, and then spins, so that the clock is read as that second begins.
        usleep(UInt32(max(0, 980_000 - start.tv_nsec / 1_000)))
        while preciseTime().tv_sec == start.tv_sec {}
        #expect(WallClock.now.seconds > UInt64(start.tv_sec))
    }
}
