import NIOCore
import Testing
import VikGateway
import VikPlatform

@Suite struct ClientPresenceTests {
    private static let start = NIODeadline.uptimeNanoseconds(1_000_000_000)

    private static func lockRequest(closedAfter milliseconds: Int64) -> ClientPresence {
        var presence = ClientPresence()
        presence.noteLockRequest(at: start)
        presence.noteInputClosed(at: start + .milliseconds(milliseconds), awaitsLockRequest: true)
        return presence
    }

    @Test func halfClosedRequestIsStartedOnlyWithin200Milliseconds() {
        #expect(!ClientPresence.hasLeftBeforeStart(.open))
        #expect(!ClientPresence.hasLeftBeforeStart(.halfClosed(idleTime: .milliseconds(200))))
        #expect(ClientPresence.hasLeftBeforeStart(.halfClosed(idleTime: .milliseconds(201))))
        #expect(ClientPresence.hasLeftBeforeStart(.closed))
    }

    @Test func queuedRequestIsDroppedOnlyIfItsClientClosesAfter300Milliseconds() {
        let limit = GatewayInstant.start + .milliseconds(300)
        #expect(!ClientPresence.hasLeftQueue(since: .start + .tick, closingAt: limit))
        #expect(ClientPresence.hasLeftQueue(since: .start, closingAt: limit))
    }

    @Test func lockRequestContinuesOnlyIfItsClientClosesWithin20Milliseconds() {
        let socket = ClientPresence.Socket.halfClosed(idleTime: .seconds(1))
        #expect(!Self.lockRequest(closedAfter: 20).hasLeftBetweenSteps(socket))
        #expect(Self.lockRequest(closedAfter: 21).hasLeftBetweenSteps(socket))
    }

    @Test func otherRequestsContinueHoweverLateTheirClientsClose() {
        var presence = ClientPresence()
        presence.noteInputClosed(at: Self.start, awaitsLockRequest: false)
        #expect(!presence.hasLeftBetweenSteps(.halfClosed(idleTime: .seconds(1))))
    }

    @Test func anyCloseEndsAWait() {
        #expect(!ClientPresence().hasLeftDuringWait(.open))
        #expect(Self.lockRequest(closedAfter: 0).hasLeftDuringWait(.halfClosed(idleTime: .zero)))
    }

    @Test func closeThatOnlyTheKernelHasSeenCounts() {
        #expect(ClientPresence().hasLeftBetweenSteps(.closed))
        #expect(ClientPresence().hasLeftDuringWait(.closed))
    }
}
