import VikWire

/// Decides which merge runs next: first those that the picker reports as due, then the next step of a sweep. Skips
/// merges that do not fit on the disk.
struct MergeScheduler {
    /// A pass over all levels from the top down. After it each key has just its newest version, and no tombstone is
    /// left.
    private struct Sweep {
        let cause: MergeCause
        var level = 0
        /// The last key of the previous step on this level; nil before the first step.
        var last: [UInt8]?
    }

    private var picker: MergePicker
    private let reservedBytes: UInt64
    private var levels: [[TableMetadata]] = []
    /// The merge that the picker would choose if disk space were unlimited.
    private var due: MergePlan?
    private var sweep: Sweep?
    /// The bytes written by each merge that was abandoned on a full disk, keyed by its upper tables. With another
    /// table, whose tombstones may hide much, it is another merge.
    private var abandoned: [[UInt64]: UInt64] = [:]

    init(_ options: EngineOptions) {
        reservedBytes = options.reservedBytes
        picker = MergePicker(
            level0Tables: options.level0MergeTables, level1Bytes: options.level1Bytes,
            levelRatio: options.levelRatio, tableBytes: options.maxTableBytes,
            minReclaimedBytes: options.minReclaimedBytes)
    }

    /// Makes `version` current and determines which merge is due.
    mutating func update(for version: Version) {
        levels = version.metadata.levels
        due = picker.pick(levels)
        if !abandoned.isEmpty {
            let live = Set(levels.joined().map(\.number))
            abandoned = abandoned.filter { $0.key.allSatisfy(live.contains) }
        }
    }

    /// Whether a merge is due because of a level's size or because of tombstones.
    var isDue: Bool { due != nil }

    var isSweeping: Bool { sweep != nil }

    var trimsEffects: Bool {
        get { picker.trimsEffects }
        set {
            // What did not fit may fit now.
            if newValue, !picker.trimsEffects { abandoned = [:] }
            picker.trimsEffects = newValue
        }
    }

    /// How much of the `available` bytes a merge may use. One that is expected to free half of its input may use most
    /// of the reserve too: deletes may have filled the disk down to that, and only merges can finish their work.
    func room(for plan: MergePlan, _ available: UInt64) -> UInt64 {
        let input = Set(plan.upper + plan.lower)
        let inputBytes = levels.joined().filter { input.contains($0.number) }.fileBytes
        let isReclaiming = !plan.isMove && picker.outputBytes(of: plan, levels).most <= inputBytes / 2
        return available - min(available, isReclaiming ? reservedBytes / 8 : reservedBytes)
    }

    /// Starts a sweep, or restarts the one in progress.
    mutating func beginSweep(_ cause: MergeCause) {
        sweep = Sweep(cause: cause)
    }

    mutating func endSweep() {
        sweep = nil
    }

    /// Records that `plan` did not fit on the disk, so that it is not retried until there is more room.
    ///
    /// - Parameter writtenBytes: how much the merge had written when it was abandoned.
    mutating func noteAbandoned(_ plan: MergePlan, writtenBytes: UInt64) {
        abandoned[plan.upper] = writtenBytes
    }

    /// The next merge that fits.
    ///
    /// - Parameter available: the free bytes on the disk.
    mutating func next(available: UInt64, effectsFloor: LogIndex) -> MergePlan? {
        if let due {
            if fits(due, available) { return due }
            let candidates = picker.candidates(levels)
            // A merge that is certain to fit comes before one that fits only if newer values hide most of the older
            // ones.
            if let plan = candidates.first(where: { fits($0, available) })
                ?? candidates.first(where: { mayFit($0, available) })
            {
                return plan
            }
        }
        while var sweep {
            let step = picker.sweepStep(
                levels, level: sweep.level, after: sweep.last, sweep.cause, effectsFloor: effectsFloor)
            if let (plan, last) = step {
                sweep.last = last
                self.sweep = sweep
                if fits(plan, available) || mayFit(plan, available) { return plan }
            } else {
                sweep.level += 1
                sweep.last = nil
                self.sweep = sweep.level < levels.count ? sweep : nil
            }
        }
        return nil
    }

    private func fits(_ plan: MergePlan, _ available: UInt64) -> Bool {
        if plan.isMove { return true }
        let room = room(for: plan, available)
        return isWorthATry(plan, room) && picker.outputBytes(of: plan, levels).most <= room
    }

    private func mayFit(_ plan: MergePlan, _ available: UInt64) -> Bool {
        let room = room(for: plan, available)
        return isWorthATry(plan, room) && picker.outputBytes(of: plan, levels).least <= room
    }

    /// An abandoned merge needs an eighth more room than it had used.
    private func isWorthATry(_ plan: MergePlan, _ room: UInt64) -> Bool {
        guard let written = abandoned[plan.upper] else { return true }
        return room > written + written / 8
    }
}
