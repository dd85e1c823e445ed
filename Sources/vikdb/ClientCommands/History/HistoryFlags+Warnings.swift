import FoundationEssentials
import VikClient

/// What a comparison of the selected keys leaves out, although the user may expect it.
extension HistoryFlags {
    private static let maxScannedKeys: Int = 10_000

    /// Nil unless one key is selected, and others lie or lay below its name.
    func hintAtFolder(_ db: VikClient) async throws -> String? {
        guard prefix == nil else { return nil }
        let name = try bytes()
        let folder = name.last == UInt8(ascii: "/") ? name : name + [UInt8(ascii: "/")]
        // The token may lack the right to these keys.
        guard let below = try? await db.history(prefix: folder).keysOnly().first(where: { $0.key.data != name }) else {
            return nil
        }
        return
            "\(text(of: name.vikBytes)) names only one key. For those below it, such as \(text(of: below.key)), give "
            + Self.shellArguments(for: folder, after: "-prefix ")
    }

    /// An older node does not show that a key has kept its value and got a lifetime.
    func warnOfUncheckedKeys(_ db: VikClient, as command: String) async throws {
        guard !comparesLifetimes else { return }
        var entries: [VikClient.Entry] = []
        if prefix == nil {
            if let entry = try await db.get(try bytes()) { entries = [entry] }
        } else {
            let scan = db.scan(prefix: try bytes()).keysOnly()
            for try await entry in scan.prefix(Self.maxScannedKeys) { entries.append(entry) }
        }
        let expiring = entries.filter { ($0.expiresIn != nil || $0.lease != nil) && !$0.key.isInLockQueue }
        var names = expiring.prefix(UndoPlan.examplesPerAction).map { text(of: $0.key) }
        if expiring.count > names.count { names.append("\(expiring.count - names.count) more") }
        if entries.count == Self.maxScannedKeys { names.append("any after the first \(entries.count) keys") }
        let list = names.isEmpty ? "" : ". Unchecked: " + names.joined(separator: ", ")
        StandardError.warn(command, "this node is too old to show that a key got a time to live" + list)
    }
}
