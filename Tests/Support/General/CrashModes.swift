extension MemoryFileSystem.Keep {
    /// The kinds of crash for tests that crash at every call. A random part of the unsynced data is the hardest case.
    package static let sampled: [Self] = Seeds.isExhaustive ? allCases : [.random]
}
