import Testing
import VikNode
import VikPlatform
import VikService
import VikTestSupport
import VikWire

/// A snapshot that the log outruns: its receiver would immediately need another, and so on forever.
@Suite struct RepeatedSnapshotTests {
    /// A leader under load that keeps 64 KiB of log for followers, and a simulated member 2 that has none of it.
    private final class World {
        static let keyCount = 100
        let node: ShellHarness
        private let ticksOfChunk: Int
        /// Snapshots that member 2 was offered.
        private(set) var snapshots = 0
        private var offer: SnapshotOffer?
        private var lastChunk: UInt64 = 0
        private var hasEnded = false
        private var taken: [(due: Int, sequence: UInt64)] = []
        private var last: LogIndex = 0
        private var connections = 0
        private var now = 0
        /// While set, nothing reaches member 2; it all arrives later.
        var isLinkPaused = false
        private(set) var chunks = 0

        /// - Parameters:
        ///   - rate: in bytes per second; nil means unlimited.
        ///   - ticksOfChunk: how long member 2 takes for a chunk of 4 KiB.
        init(rate: Int? = nil, ticksOfChunk: Int = 0) throws {
            self.ticksOfChunk = ticksOfChunk
            var options = ShellHarness.impatient
            options.logTailEntries = 0
            options.housekeepingInterval = 5
            options.logRetentionMaxBytes = 64 << 10
            options.snapshotBytesPerSecond = rate
            options.snapshotChunkBytes = 4 << 10
            node = try ShellHarness.leaderWithSmallFiles(options)
            try loseMember2()
        }

        /// Member 2 is down until the log no longer has the entries it needs.
        func loseMember2() throws {
            last = node.core.lastIndex
            node.tick(60, answeredBy: [3])
            for number in 0..<3 * Self.keyCount {
                write()
                if number % 5 == 0 { node.tick(1, answeredBy: [3]) }
            }
            node.tick(10, answeredBy: [3])
            try #require(node.status.firstLogIndex > last + 1)
            _ = node.peers.take(to: 2)
            node.handle(.peer(.peerDisconnected(ShellHarness.member(2))))
            try #require(node.core.isInstalling(ShellHarness.member(2)))
        }

        private func write() {
            now += 1
            _ = node.put([UInt8](repeating: 7, count: 1_000), key: "k\(now % Self.keyCount)")
            node.run(.log)
            node.acknowledge(from: 3)
            node.run(.apply, .background)
        }

        /// One KiB of log, and what member 2 does meanwhile.
        func tick() {
            write()
            node.tick(1, answeredBy: [2, 3])
            node.run(.log, .apply, .background, .read, .disk, .fetch, .snapshot)
            // Chunks must be sent in order, and the end last, even if they are compressed in reverse.
            while offer != nil, node.waitingJobs(.compress) > 0 {
                node.runNewest(.compress)
                node.run(.fetch)
            }
            if node.peers.snapshotConnections > connections {
                connections = node.peers.snapshotConnections
                node.handle(.peer(.snapshotConnected(ShellHarness.member(2))))
            }
            guard !isLinkPaused else { return }
            for message in node.peers.take(to: 2) { take(message) }
            while let chunk = taken.first, chunk.due <= now {
                taken.removeFirst()
                reply(.wants(sequence: chunk.sequence + 1))
            }
            if hasEnded, taken.isEmpty, let offer {
                hasEnded = false
                self.offer = nil
                last = offer.index
                reply(.installed(offer.index), to: offer)
            }
        }

        /// - Returns: whether member 2 catches up within `ticks`; `snapshots` counts the snapshots it was sent.
        func catchesUp(within ticks: Int) -> Bool {
            for _ in 0..<ticks where last + 5 < node.core.lastIndex { tick() }
            return last + 5 >= node.core.lastIndex
        }

        private func take(_ message: Message) {
            switch message {
            case .snapshotOffer(let offer):
                guard offer != self.offer else {
                    // Chunks that are being written are acknowledged afterwards.
                    return taken.isEmpty ? reply(.wants(sequence: lastChunk + 1)) : ()
                }
                snapshots += 1
                self.offer = offer
                lastChunk = 0
                reply(.wants(sequence: 1))
            case .snapshotChunk(let chunk):
                #expect(chunk.sequence == lastChunk + 1)
                lastChunk = chunk.sequence
                chunks += 1
                taken.append((max(now, taken.last?.due ?? 0) + ticksOfChunk, chunk.sequence))
            case .snapshotEnd(let end):
                #expect(end.chunks == lastChunk)
                hasEnded = true
            case .append(let request) where request.previousIndex <= last:
                last = max(last, request.entries.last?.index ?? 0)
                node.acknowledge(through: last, from: 2)
            default: break
            }
        }

        private func reply(_ outcome: SnapshotReply.Outcome, to other: SnapshotOffer? = nil) {
            guard let offer = other ?? offer else { return }
            let reply = SnapshotReply(term: node.core.term, transfer: offer.transfer, outcome: outcome)
            node.step(.snapshotReply(reply), from: 2)
        }

        var warnings: [String] { node.detailedLines.filter { $0.contains("outran") } }
    }

    /// The rate limit is the bottleneck: the log grows by 100 KiB while 100 KiB are sent, then by half as much.
    @Test func followerCatchesUpWhenTheLogOutrunsTheSnapshotRateLimit() throws {
        let world = try World(rate: 100 << 10)
        #expect(world.catchesUp(within: 1_500), "\(world.snapshots) snapshots, and no end of it")
        #expect(world.snapshots == 2 && world.node.counters.snapshotsRepeated == 1, "\(world.snapshots)")
        #expect(world.warnings.count == 1)
        for flag in ["-log-retention-max", "-snapshot-rate"] { #expect(world.warnings[0].contains(flag)) }
    }

    /// The receiver or the network is the bottleneck: a higher rate does not help, only a longer log.
    @Test func slowReceiverCatchesUpWhenTheLogOutrunsItsSnapshot() throws {
        let world = try World(ticksOfChunk: 6)
        #expect(world.catchesUp(within: 3_000), "\(world.snapshots) snapshots, and no end of it")
        #expect((2...3).contains(world.snapshots), "\(world.snapshots)")
        #expect(world.node.counters.snapshotsRepeated == world.snapshots - 1)
        #expect(world.warnings.count == world.snapshots - 1)
        // The log shrinks again.
        for _ in 0..<50 { world.tick() }
        #expect(world.node.status.logBytes < 100 << 10, "\(world.node.status.logBytes)")
    }

    /// The receiver expects every chunk exactly once.
    @Test func pausedLinkDoesNotMakeTheSenderRepeatChunks() throws {
        let world = try World(ticksOfChunk: 1)
        for _ in 0..<500 where world.chunks == 0 { world.tick() }
        try #require(world.chunks > 0 && world.node.core.isInstalling(ShellHarness.member(2)))
        world.isLinkPaused = true
        for _ in 0..<350 { world.tick() }
        world.isLinkPaused = false
        #expect(world.catchesUp(within: 3_000))
    }

    /// A snapshot that is fast enough is not a repetition, and neither is the next one after a member has caught up.
    @Test func snapshotsForSeparateOutagesAreNotCountedAsRepeated() throws {
        let world = try World()
        for round in 1...3 {
            #expect(world.catchesUp(within: 500) && world.snapshots == round)
            for _ in 0..<20 { world.tick() }
            try world.loseMember2()
        }
        #expect(world.node.counters.snapshotsRepeated == 0 && world.warnings.isEmpty)
    }
}
