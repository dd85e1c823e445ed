import Synchronization

/// The report while the benchmark runs. The main thread adds to it, and either that thread or a signal takes it.
final class PartialReport: Sendable {
    private let report: Mutex<Report?>

    init(_ plan: ClusterPlan) {
        report = Mutex(Report(plan))
    }

    func update(_ change: (inout Report) -> Void) {
        Interruption.postponed {
            guard var changed = report.withLock({ $0 }) else { return }
            change(&changed)
            report.withLock { $0 = changed }
        }
    }

    /// Nil if it has been taken.
    func take() -> Report? {
        report.withLock { $0.take() }
    }
}
