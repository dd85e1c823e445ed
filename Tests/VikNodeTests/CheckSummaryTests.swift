import Foundation
import NIOCore
import Testing
import VikNode
import VikPlatform
import VikService
import VikTestSupport
import VikWire

/// The verdict that follows from the members' reports.
@Suite struct CheckSummaryTests {
    private static let damage = FileDamage(path: "/data/sstables/000012.sst", offset: 40_960, reason: "bad checksum")

    private static func member(_ number: UInt64, _ report: CheckReport?, obstacle: String? = nil) -> MemberCopy {
        MemberCopy(name: "node\(number)", store: StoreID(high: number, low: 1), report: report, obstacle: obstacle)
    }

    private static func report(at index: LogIndex, hash: UInt64?, files: CheckRun.Outcome = .done) -> CheckReport {
        var results = CheckResults()
        results.run = CheckRun(index: index)
        results.run?.state = hash == nil ? .skipped(reason: "no memory") : .done
        results.run?.files = files
        results.digest = hash.map { StateDigest(index: index, hash: $0) }
        return CheckReport(applied: index, age: 0, results)
    }

    /// Every kind of report about a check at index 20 or an earlier one, from a member that is reachable or not.
    private static func variants(of number: UInt64) -> [MemberCopy] {
        var reports: [CheckReport?] = [nil, CheckReport(applied: 25, age: nil, CheckResults())]
        for index: LogIndex in [10, 20] {
            for hash: UInt64? in [nil, 1, 2] {
                for files: CheckRun.Outcome in [.pending, .done] {
                    reports.append(report(at: index, hash: hash, files: files))
                }
            }
        }
        return reports.flatMap { [member(number, $0), member(number, $0, obstacle: "it is not connected")] }
    }

    @Test func verdictNeedsProofFromEveryMember() {
        for first in Self.variants(of: 1) {
            for second in Self.variants(of: 2) {
                let results = [first, second].map(\.report?.results)
                let digests = results.compactMap { $0?.digest }
                let isComparable = digests.count == 2 && digests[0].index == digests[1].index
                let differs = isComparable && digests[0].hash != digests[1].hash
                let isComplete = results.allSatisfy { $0?.run?.index == 20 && $0?.run?.isComplete == true }

                let summary = CheckSummary([first, second], at: 20, awaitsLaggards: false, earlier: nil)

                #expect(summary.hasFinding == differs)
                #expect((summary.result == .passed) == (isComplete && !differs))
                #expect(summary.result != .running || first.obstacle == nil || second.obstacle == nil)
            }
        }
    }

    @Test func differenceStandsUntilAllItsMembersAreComparedAgain() throws {
        var members = zip(1...3, [1, 1, 2]).map { Self.member($0, Self.report(at: 10, hash: $1)) }
        var difference = try #require(StateDifference.find(among: members, earlier: nil)) as StateDifference?
        for position in members.indices {
            #expect(difference?.groups == [["node1", "node2"], ["node3"]])
            members[position].report = Self.report(at: 20, hash: 5)
            difference = StateDifference.find(among: members, earlier: difference)
        }
        #expect(difference == nil)
    }

    @Test func differenceEndsWhenTheOddMemberIsRemoved() {
        let members = zip(1...3, [1, 1, 2]).map { Self.member($0, Self.report(at: 10, hash: $1)) }
        let difference = StateDifference.find(among: members, earlier: nil)
        #expect(StateDifference.find(among: members.dropLast(), earlier: difference) == nil)
        #expect(StateDifference.find(among: Array(members.dropFirst()), earlier: difference)?.groups.count == 2)
    }

    @Test func textOfAnErrorIsMadeSafeForPeers() throws {
        var report = Self.report(at: 10, hash: 1)
        report.results.add(FileDamage(path: "a\nb", offset: nil, reason: String(repeating: "ü\t", count: 40_000)))
        var bytes = ByteBuffer()
        report.results.write(into: &bytes)
        #expect(try CheckResults(from: &bytes) == report.results)
    }

    // MARK: The record

    private static var record: CheckRecord {
        var record = CheckRecord(
            store: StoreID(high: 1, low: 2), cluster: ClusterID(high: 3, low: 4),
            createdAt: UnixTime(seconds: 1_700_000_000))
        record.endedAt = UnixTime(seconds: 1_700_086_400)
        record.hasCompleted = true
        record.results = report(at: 18_204, hash: 0x9f3c, files: .skipped(reason: "too many open files")).results
        record.results.add(damage)
        return record
    }

    @Test func recordOfTheFirstFormatIsRead() {
        #expect(CheckRecord.read(in: Fixtures.folder("last-check-1").path, PosixFileSystem()) == Self.record)
    }

    @Test func recordWithAnyFlippedBitOrMissingEndIsIgnored() {
        let bytes = Array(buffer: Self.record.encoded())
        #expect(CheckRecord(decoding: ByteBuffer(bytes: bytes)) == Self.record)
        for offset in bytes.indices {
            var flipped = bytes
            flipped[offset] ^= 1
            #expect(CheckRecord(decoding: ByteBuffer(bytes: flipped)) == nil)
            #expect(CheckRecord(decoding: ByteBuffer(bytes: bytes[..<offset])) == nil)
        }
    }
}
