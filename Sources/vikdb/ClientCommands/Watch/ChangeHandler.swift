import FoundationEssentials

/// Runs the command of `vikdb watch` for each change.
struct ChangeHandler {
    private static let retryPause: Duration = .milliseconds(200)

    private var hook: WatchHook
    private let keyEncoding: KeyEncoding
    /// The number of changes for which the command has failed.
    private(set) var failures: Int = 0

    init(_ hook: WatchHook, _ keyEncoding: KeyEncoding) {
        self.hook = hook
        self.keyEncoding = keyEncoding
    }

    /// Returns when the command has ended. A command that cannot be started yet is retried until it can.
    nonisolated(nonsending) mutating func run(for event: WatchEvent) async throws {
        // Without the key, or with a part of it, a script could act on the wrong thing.
        if let key = event.key, keyEncoding == .text, key.contains(0) {
            return StandardError.write(
                line: "vikdb watch: skipped \(keyEncoding.text(of: key)) at entry \(event.id), because VIKDB_KEY "
                    + "cannot hold a zero byte: use -key-encoding hex")
        }
        let key = event.key.map(environmentValue(of:))
        let input = event.value ?? Data()
        var isReported = false
        while true {
            switch try await hook.run(event: event.name.rawValue, id: event.id, key: key, input: input) {
            case .succeeded: return
            case .failed(let reason):
                failures += 1
                return StandardError.write(line: "vikdb watch: \(reason)")
            case .notStarted(let reason):
                if !isReported { StandardError.write(line: "vikdb watch: \(reason); retrying") }
                isReported = true
                try await Task.sleep(for: Self.retryPause)
            }
        }
    }

    /// The bytes of `VIKDB_KEY`. Unlike a printed key, a text key is not escaped.
    private func environmentValue(of key: Data) -> [UInt8] {
        if keyEncoding == .text { return Array(key) }
        return Array(keyEncoding.text(of: key).utf8)
    }
}
