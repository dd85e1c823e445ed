import VikPlatform
import VikWire

/// Decides which merge runs next: first those that the picker reports as due, then the next step of a sweep.
///
/// A merge starts only if there is space for a copy of its input. Where there is not, a sweep rewrites one table at a
/// time, after a dry run has measured how much of it is still needed.
struct MergeScheduler {
    /// A pass over all tables that removes old versions and tombstones.
    private enum Sweep {
        /// Merges each level into the next, from the top down. `last` is the last key of the previous step on this
        /// level, and `hasSkipped` whether a step did not fit.
        case merging(level: Int, last: [UInt8]?, hasSkipped: Bool)
        /// Rewrites the tables with these numbers. They are chosen at the first step, after the sweep's flush.
        case rewriting(ArraySlice<UInt64>?)
    }

    /// Bounds ``copies``, so that multiplying an input's size by it cannot overflow.
    private static let maxCopies: UInt64 = 1 << 10
    /// A rewrite that frees one in this many bytes of its table is always worthwhile.
    private static let worthwhileGainDivisor: UInt64 = 16

    private var picker: MergePicker
    private let budget: SpaceBudget
    private var levels: [[TableMetadata]] = []
    /// The merge that the picker would choose if disk space were unlimited.
    private var due: MergePlan?
    private var sweep: Sweep?
    /// Whether a table may have gained garbage since the last pass of rewrites began.
    private var hasNewGarbage = true
    /// The output of the smallest rewrite of that pass that did not fit.
    private var postponedBytes: UInt64?
    /// How many copies of its input must fit for a merge to start. It doubles whenever one runs out of space, as it may
    /// if compression was turned off.
    private var copies: UInt64 = 1
    /// The tables that merges avoid, because one has failed to read them.
    private(set) var unreadable: Set<UInt64> = []
    /// Those of them that are due for a dry run. That costs one table, whereas their merges may read gigabytes.
    private var retries: [UInt64] = []

    init(_ options: EngineOptions) {
        budget = options.space
        picker = MergePicker(
            level0Tables: options.level0MergeTables, level1Bytes: options.level1Bytes,
            levelRatio: options.levelRatio, tableBytes: options.maxTableBytes,
            minReclaimedBytes: options.minReclaimedBytes)
    }

    /// Makes `version` current and determines which merge is due.
    mutating func update(for version: Version) {
        levels = version.metadata.levels
        if !unreadable.isEmpty { unreadable.formIntersection(levels.joined().map(\.number)) }
        updateDue()
    }

    private mutating func updateDue() {
        due = unreadable.isEmpty ? picker.pick(levels) : picker.candidates(levels).first(where: isReadable)
    }

    mutating func noteUnreadable(_ tables: [UInt64]) {
        unreadable.formUnion(tables)
        updateDue()
    }

    /// Records that a dry run has read all of its input.
    mutating func noteRead(_ plan: MergePlan) {
        unreadable.subtract(plan.upper)
        updateDue()
    }

    mutating func retryUnreadable() { retries = unreadable.sorted() }

    private func isReadable(_ plan: MergePlan) -> Bool { unreadable.isDisjoint(with: plan.upper + plan.lower) }

    mutating func noteFlush() { hasNewGarbage = true }

    /// Whether a merge is due because of a level's size or because of tombstones, a rewrite waits for space, or a
    /// table is to be read again.
    var isDue: Bool { due != nil || postponedBytes != nil || !retries.isEmpty }

    var isSweeping: Bool { sweep != nil }

    var trimsEffects: Bool {
        get { picker.trimsEffects }
        set {
            if newValue, !picker.trimsEffects { hasNewGarbage = true }
            picker.trimsEffects = newValue
        }
    }

    /// How much of the `available` bytes a merge may write.
    func spareBytes(for plan: MergePlan, _ available: UInt64) -> UInt64 {
        spareBytes(available, isRewrite: plan.isRewrite)
    }

    private func spareBytes(_ available: UInt64, isRewrite: Bool) -> UInt64 {
        guard isRewrite else { return available - min(available, budget.mergeFloor) }
        // A rewrite frees space, so even below its floor it may use a quarter of what is left.
        let aboveFloor = available - min(available, budget.rewriteFloor)
        return max(aboveFloor, available / 4)
    }

    /// Starts a sweep, or restarts the one in progress.
    mutating func beginSweep(_ cause: MergeCause) {
        sweep = cause == .request ? .merging(level: 0, last: nil, hasSkipped: false) : .rewriting(nil)
    }

    /// Forgets all work on the current tables, which are about to be replaced.
    mutating func reset() {
        sweep = nil
        postponedBytes = nil
        copies = 1
    }

    /// The next merge. One whose cause is ``MergeCause/space`` needs a dry run, and then ``accepts(_:_:)``.
    ///
    /// - Parameter available: the free bytes on the disk.
    mutating func next(available: UInt64, effectsFloor: LogIndex) -> MergePlan? {
        while let number = retries.popLast() {
            if let plan = rewrite(of: number) { return plan }
        }
        let spare = spareBytes(available, isRewrite: true)
        if let due {
            if fits(due, available) { return due }
            if let other = picker.candidates(levels).first(where: { fits($0, available) }) { return other }
            if let consolidation = picker.level0Consolidation(levels, maxBytes: spare / copies),
                isReadable(consolidation)
            {
                return consolidation
            }
            if sweep == nil { sweep = .rewriting(nil) }
        }
        while true {
            if sweep == nil {
                // A rewrite that was postponed starts another pass once it fits.
                guard let postponedBytes, postponedBytes <= spare else { return nil }
                hasNewGarbage = true
                sweep = .rewriting(nil)
            }
            if let plan = advanceSweep(available: available, effectsFloor: effectsFloor), isReadable(plan) {
                return plan
            }
        }
    }

    /// - Returns: nil if this step has nothing to merge.
    private mutating func advanceSweep(available: UInt64, effectsFloor: LogIndex) -> MergePlan? {
        switch sweep {
        case .merging(levels.count, _, let hasSkipped):
            sweep = hasSkipped ? .rewriting(nil) : nil
            if hasSkipped { hasNewGarbage = true }
        case .merging(let level, let after, let hasSkipped):
            guard let (plan, last) = picker.sweepStep(levels, level: level, after: after, effectsFloor: effectsFloor)
            else {
                sweep = .merging(level: level + 1, last: nil, hasSkipped: hasSkipped)
                break
            }
            let isPossible = fits(plan, available)
            sweep = .merging(level: level, last: last, hasSkipped: hasSkipped || !isPossible)
            if isPossible { return plan }
        case .rewriting(nil) where hasNewGarbage:
            hasNewGarbage = false
            postponedBytes = nil
            sweep = .rewriting(picker.rewriteCandidates(levels, effectsFloor: effectsFloor)[...])
        case .rewriting(var numbers?) where !numbers.isEmpty:
            let number = numbers.removeFirst()
            sweep = .rewriting(numbers)
            if let plan = rewrite(of: number) { return plan }
            // Another merge has replaced the table, and its output is not part of this pass.
            hasNewGarbage = true
        case .rewriting, nil: sweep = nil
        }
        return nil
    }

    /// Nil if the table is no longer live.
    private func rewrite(of number: UInt64) -> MergePlan? {
        for (level, tables) in levels.enumerated() {
            guard let table = tables.first(where: { $0.number == number }) else { continue }
            return MergePlan(rewriting: [table], on: level, .space)
        }
        return nil
    }

    /// Records that a merge ran out of space. A sweep's rewrite is retried once a copy of its input would fit, and any
    /// other merge requires twice as much space from now on.
    mutating func noteAbandoned(_ plan: MergePlan) {
        guard plan.cause == .space else {
            copies = min(2 * copies, Self.maxCopies)
            return
        }
        postponeRewrite(needing: inputBytes(of: plan))
    }

    private mutating func postponeRewrite(needing bytes: UInt64) {
        postponedBytes = min(bytes, postponedBytes ?? .max)
    }

    mutating func noteFinished(_ plan: MergePlan) {
        if !plan.isRewrite { copies = 1 }
    }

    /// Whether the rewrite that a finished dry run has measured is worthwhile and fits.
    mutating func accepts(_ dryRun: MergeJob, _ available: UInt64) -> Bool {
        let input = inputBytes(of: dryRun.plan)
        let spare = spareBytes(for: dryRun.plan, available)
        let output = UInt64(Double(input) * Double(dryRun.keptBytes) / Double(dryRun.readBytes))
        // The garbage that is not worth a rewrite adds up to at most a quarter of the spare space.
        let tableCount = UInt64(levels.joined().count)
        let toleratedPerTable: UInt64 = spare / 4 / tableCount
        let minGain = min(input / Self.worthwhileGainDivisor, toleratedPerTable)
        guard dryRun.keptBytes < dryRun.readBytes, input - output >= minGain else { return false }
        guard output > spare else { return true }
        postponeRewrite(needing: output)
        return false
    }

    private func fits(_ plan: MergePlan, _ available: UInt64) -> Bool {
        isReadable(plan) && (plan.isMove || copies * inputBytes(of: plan) <= spareBytes(for: plan, available))
    }

    func inputBytes(of plan: MergePlan) -> UInt64 {
        let input = Set(plan.upper + plan.lower)
        return levels.joined().filter { input.contains($0.number) }.fileBytes
    }
}
