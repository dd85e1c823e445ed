/// The settings of an ``Archiver``.
package struct ArchiveOptions: Sendable {
    /// How long writes are collected for one file.
    package var interval: Duration = .seconds(10)
    package var backupInterval: Duration = .seconds(86_400)
    /// How far back every state stays restorable; nil to follow the archive's newest ``RetentionRecord``.
    package var retention: Duration?
    /// A file is written early once its entries have this size. As many again are fetched while it is stored.
    package var maxRunBytes: Int = 8 << 20
    /// How often the newest files are looked up while there is nothing to report.
    package var checkInterval: Duration = .seconds(60)
    /// How often all files are listed.
    package var reviewInterval: Duration = .seconds(3_600)

    package init() {}

    /// This many full backups span `retention` if they are taken on time. They are kept whatever the clocks say.
    func minBackups(for retention: Duration) -> Int { Int((retention / backupInterval).rounded(.up)) + 1 }
}
