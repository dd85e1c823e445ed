import Foundation
import Testing
import VikTestSupport

@Suite struct ReservationTests {
    @Test func nameCanBeClaimedOnlyOnce() {
        let name = UUID().uuidString
        #expect(Reservation.claim(name))
        #expect(!Reservation.claim(name))
        #expect(Reservation.claim(name + "-other"))
    }
}
