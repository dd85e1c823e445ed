import ArgumentParser
import FoundationEssentials
import Glibc
import VikClient
import VikCommandLine
import VikPlatform
import VikWire

/// The key or prefix of a history command, and the format of its output.
package struct HistoryFlags: ParsableArguments {
    package enum Format: String, CaseIterable, ExpressibleByArgument {
        case text, json
    }

    @Argument(help: "A key, unless -prefix is given.")
    var key: String?

    @Option(name: .both("prefix"), help: .value("text", "All keys with this prefix."))
    var prefix: String?

    @OptionGroup var keys: KeyFlags

    @Option(name: .both("output"), help: .value("text|json", "Output format: json prints one object per line."))
    var output: Format = .text

    package init() {}

    var hasKeys: Bool { key != nil || prefix != nil }

    func requireKeys() throws {
        guard (key == nil) != (prefix == nil) else { throw ValidationError("expected either a key or -prefix") }
    }

    func revisions(_ db: VikClient, since: VikClient.Point?) throws(CommandFailure)
        -> VikClient.HistoryScan<VikClient.Revision>
    {
        let bytes = try bytes()
        return withLifetimes(
            prefix == nil ? db.history(of: bytes, since: since) : db.history(prefix: bytes, since: since))
    }

    func differences(_ db: VikClient, since: VikClient.Point) throws(CommandFailure)
        -> VikClient.HistoryScan<VikClient.Difference>
    {
        let bytes = try bytes()
        return withLifetimes(
            prefix == nil ? db.differences(of: bytes, since: since) : db.differences(prefix: bytes, since: since))
    }

    /// Makes the scan show that a key has started or ceased to be permanent.
    func withLifetimes<Element>(_ scan: VikClient.HistoryScan<Element>) -> VikClient.HistoryScan<Element> {
        scan.setting("lifetimes", "true")
    }

    /// The smallest possible request.
    func firstPage(_ db: VikClient) async throws -> VikClient.HistoryPage<VikClient.Revision> {
        var pages = try revisions(db, since: nil).keysOnly().pageSize(1).makeAsyncIterator()
        guard let page = try await pages.nextPage() else { throw VikError.unexpectedResponse() }
        return page
    }

    func text(of key: VikBytes) -> String { keys.keyEncoding.text(of: key.data) }

    /// The arguments that select the same keys, safe to paste into a shell.
    func shellArguments() throws(CommandFailure) -> String {
        Self.shellArguments(for: try bytes(), after: prefix == nil ? "" : "-prefix ")
    }

    static func shellArguments(for bytes: Data, after flag: String = "") -> String {
        let text = KeyEncoding.text.text(of: bytes)
        let needsEscapes = Data(text.utf8) != bytes
        let looksLikeFlag = text.hasPrefix("-")
        if needsEscapes || looksLikeFlag {
            return "-key-encoding hex \(flag)\(KeyEncoding.hex.text(of: bytes))"
        }
        return flag + text.shellQuoted
    }

    /// The prefix if there is one, and otherwise the key.
    func bytes() throws(CommandFailure) -> Data {
        if let prefix { try keys.keyEncoding.bytes(of: prefix) } else { try keys.key(key ?? "") }
    }
}

extension FlagValues {
    /// Parses a version, a time, or a duration that stands for that long ago.
    @Sendable package static func point(_ text: String) throws -> VikClient.Point {
        if let version = UInt64(text) { return .version(version) }
        if let point = HistoryPoint(time: text.utf8), let time = point.second {
            // A minute allows for clocks that differ.
            guard time <= WallClock.now.adding(.seconds(60)) else {
                throw ValidationError(
                    "that is in the future; check its time zone, since it is \(WallClock.text(of: WallClock.now))")
            }
            // It matters only whether there is a fraction.
            return .time(Date(timeIntervalSince1970: Double(time.seconds) + (point == .time(time) ? 0 : 0.5)))
        }
        let hasUnit = text.last?.isLetter == true
        guard hasUnit, let age = try? duration(lifetimes)(text) else {
            throw ValidationError(
                "expected a version, a time such as 2026-03-01T12:00:00Z or @1767000000, or an age such as 15m or 1h30m"
            )
        }
        let seconds = Double(age.wholeMilliseconds) / 1_000
        return .time(Date(timeIntervalSince1970: (Date.now.timeIntervalSince1970 - seconds).rounded(.down)))
    }
}

extension ArgumentHelp {
    package static func point(_ text: String) -> ArgumentHelp {
        .value("point", text + " A version, an RFC 3339 time, or an age such as 15m.")
    }
}
