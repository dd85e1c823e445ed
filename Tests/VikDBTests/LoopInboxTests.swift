import Glibc
import NIOCore
import NIOPosix
import Synchronization
import Testing
import VikDB
import VikNode
import VikPlatform
import VikTestSupport

/// When input from other threads wakes the node's loop.
@Suite(.ownThreads) struct LoopInboxTests {
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 3)
    private let inbox: LoopInbox
    private let batches = Batches()

    init() throws {
        let node = group.next()
        let inbox = LoopInbox(eventLoop: node)
        self.inbox = inbox
        try node.submit { [batches] in
            inbox.connect {
                var taken: [NodeInput] = []
                inbox.takeAll(into: &taken)
                batches.add(taken.count)
            }
        }.wait()
    }

    @Test func inputsFromOneEventLoopTurnArriveAsOneBatch() throws {
        let sender = group.next()
        for round in 1...3 {
            try sender.submit { [inbox] in for _ in 0..<5 { inbox.post(.tick) } }.wait()
            #expect(try batches.wait(forInputs: 5 * round) == Array(repeating: 5, count: round))
        }
        try group.syncShutdownGracefully()
    }

    @Test func busyEventLoopDoesNotDelayInputsFromOthers() throws {
        let busy = group.next()
        let other = group.next()
        let isBusy = OneTimeEvent()
        let mayEnd = OneTimeEvent()
        let turn = busy.submit { [inbox] in
            inbox.post(.tick)
            isBusy.signal()
            _ = mayEnd.wait(atMost: .seconds(600))
        }
        try #require(isBusy.wait(atMost: .seconds(60)))
        try other.submit { [inbox] in inbox.post(.tick) }.wait()
        #expect(try batches.wait(forInputs: 2) == [2], "the other loop has woken it for both")
        // A thread that is not an event loop does not wait either.
        inbox.post(.tick)
        #expect(try batches.wait(forInputs: 3) == [2, 1])
        mayEnd.signal()
        try turn.wait()
        // The end of the turn finds no input, and does not affect later input.
        try busy.submit { [inbox] in inbox.post(.tick) }.wait()
        #expect(try batches.wait(forInputs: 4) == [2, 1, 1])
        try group.syncShutdownGracefully()
    }

    /// Any of them may find the others' inputs; none is left behind.
    @Test func noInputIsLostWithConcurrentSenders() throws {
        let count = 20_000
        let senders = [group.next(), group.next()]
        let sent = senders.map { sender in
            sender.submit { [inbox] in
                for _ in 0..<count / 10 { sender.execute { for _ in 0..<10 { inbox.post(.tick) } } }
            }
        }
        for _ in 0..<count { inbox.post(.tick) }
        for end in sent { try end.wait() }
        #expect(try batches.wait(forInputs: 3 * count).reduce(0, +) == 3 * count)
        try group.syncShutdownGracefully()
    }
}

/// The number of inputs in each batch that the node's loop took.
private final class Batches: Sendable {
    private let sizes = Mutex<[Int]>([])

    func add(_ size: Int) { sizes.withLock { $0.append(size) } }

    /// Returns the batches once they have this many inputs.
    func wait(forInputs count: Int) throws -> [Int] {
        try poll(everyMilliseconds: 1, for: "\(count) inputs") {
            sizes.withLock { $0.reduce(0, +) >= count ? $0 : nil }
        }
    }
}
