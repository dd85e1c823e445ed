import VikWire

/// Decides which merge runs next: first those that the picker reports as due, then the next step of a sweep.
///
/// A merge starts only if there is space for a copy of its input. Where
/// there is not, a sweep rewrites one table at a time, after a dry run has measured how much of it is still needed.
struct MergeScheduler {
    /// A pass over all tables that removes old versions and tombstones.
    private enum Sweep {
        /// Merges each level into the next, from the top down. `last` is the last key of the previous step on this
        /// level, and `hasSkipped` whether a step did not fit.
        case merging(level: Int, last: [UInt8]?, hasSkipped: Bool)
        /// Rewrites the tables with these numbers. They are chosen at the first step, after the sweep's flush.
        case rewriting(ArraySlice<UInt64>?)
    }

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
        due = picker.pick(levels)
    }

    mutating func noteFlush() { hasNewGarbage = true }

    /// Whether a merge is due because of a level's size or because of tombstones, or a rewrite waits for space.
    var isDue: Bool { due != nil || postponedBytes != nil }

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
        available
            - (isRewrite ? min(available - available / 4, budget.rewriteFloor) : min(available, budget.mergeFloor))
    }

    /// Starts a sweep, or restarts the one in progress.
    mutating func beginSweep(_ cause: MergeCause) {
        sweep = cause == .request ? .merging(level: 0, last: nil, hasSkipped: false) : .rewriting(nil)
    }

    /// Forgets all work on the current tables, which are about to be replaced.
    mutating func reset() {
        (sweep, postponedBytes, copies) = (nil, nil, 1)
    }

    /// The next merge. One whose cause is ``MergeCause/space`` needs a dry run, and then ``accepts(_:_:)``.
    ///
    /// - Parameter available: the free bytes on the disk.
    mutating func next(available: UInt64, effectsFloor: LogIndex) -> MergePlan? {
        let spare = spareBytes(available, isRewrite: true)
        if let due {
            if fits(due, available) { return due }
            if let plan = picker.candidates(levels).first(where: { fits($0, available) })
                ?? picker.level0Consolidation(levels, maxBytes: spare / copies)
            {
                return plan
            }
            if sweep == nil { sweep = .rewriting(nil) }
        }
        while sweep != nil || postponedBytes.map({ $0 <= spare }) == true {
            if sweep == nil { (hasNewGarbage, sweep) = (true, .rewriting(nil)) }
            if let plan = advanceSweep(available: available, effectsFloor: effectsFloor) { return plan }
        }
        return nil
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
            (hasNewGarbage, postponedBytes) = (false, nil)
            sweep = .rewriting(picker.rewriteCandidates(levels, effectsFloor: effectsFloor)[...])
        case .rewriting(var numbers?) where !numbers.isEmpty:
            let number = numbers.removeFirst()
            sweep = .rewriting(numbers)
            for (level, tables) in levels.enumerated() {
                guard let table = tables.first(where: { $0.number == number }) else { continue }
                return MergePlan(rewriting: [table], on: level, .space)
            }
            // Another merge has replaced the table, and its output is not part of this pass.
            hasNewGarbage = true
        case .rewriting, nil: sweep = nil
        }
        return nil
    }

    /// A rewrite that ran out of space is tried again once a copy of its input would fit.
    mutating func noteAbandoned(_ plan: MergePlan) {
        guard plan.cause == .space else {
            copies = min(2 * copies, 1 << 10)
            return
        }
        postponedBytes = min(inputBytes(of: plan), postponedBytes ?? .max)
    }

    mutating func noteFinished(_ plan: MergePlan) {
        if !plan.isRewrite { copies = 1 }
    }

    /// Whether the rewrite that a finished dry run has measured is worthwhile and fits.
    mutating func accepts(_ dryRun: MergeJob, _ available: UInt64) -> Bool {
        let (input, spare) = (inputBytes(of: dryRun.plan), spareBytes(for: dryRun.plan, available))
        let output = UInt64(Double(input) * Double(dryRun.keptBytes) / Double(dryRun.readBytes))
        // The garbage that is not worth a rewrite adds up to at most a quarter of the spare space.
        let minGain = min(input / 16, spare / UInt64(4 * levels.joined().count))
        guard dryRun.keptBytes < dryRun.readBytes, input - output >= minGain else { return false }
        guard output > spare else { return true }
        postponedBytes = min(output, postponedBytes ?? .max)
        return false
    }

    private func fits(_ plan: MergePlan, _ available: UInt64) -> Bool {
        plan.isMove || copies * inputBytes(of: plan) <= spareBytes(for: plan, available)
    }

    func inputBytes(of plan: MergePlan) -> UInt64 {
        let input = Set(plan.upper + plan.lower)
        return levels.joined().filter { input.contains($0.number) }.fileBytes
    }
}
