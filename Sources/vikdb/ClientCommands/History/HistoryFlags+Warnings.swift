import FoundationEssentials
import VikClient

/// What a comparison of the selected keys leaves out, although the user may expect it.
extension HistoryFlags {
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
}
