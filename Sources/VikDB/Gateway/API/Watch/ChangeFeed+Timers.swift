import NIOCore
import VikNetwork
import VikPlatform
import VikService
import VikWire

/// The feed's periodic work: timeouts, retries, checks of tokens and clients, and progress lines.
extension ChangeFeed {
    /// How often to check that a silent client is still connected.
    private static let presenceInterval: GatewayDuration = .seconds(5)
    /// How long an unused window stays in the cache.
    private static let cacheTime: GatewayDuration = .seconds(10)
    /// How often to retry the pages and starts that the node has rejected.
    private static let retryInterval: GatewayDuration = .milliseconds(300)

    /// Call this every 100 ms.
    func tick() {
        now += .tick
        cache.evict(unusedSince: now - Self.cacheTime)
        if now.isMultiple(of: Self.retryInterval) {
            listings.retryDeferred()
            for subscription in exchange(&heldStarts, with: []) where !subscription.isOver { serve(subscription) }
        }
        dropEndedWatchers()
        if watcherCount > 0 { checkWatchers() }
        run()
    }

    /// Removes ended watchers from the readers' queues once they outnumber the live ones. A queue otherwise drops them
    /// only as it advances, which it does not while its reads hang.
    private func dropEndedWatchers() {
        let queued = catchUps.count + listings.count + previousValues.count
        guard queued > 2 * watcherCount else { return }
        catchUps.removeAll(where: \.isOver)
        listings.removeAll(where: \.isOver)
        previousValues.removeAll(where: \.isOver)
    }

    private func checkWatchers() {
        checkAccessIfTokensChanged()
        // A partition heals by itself, so some watches outlast it.
        let endsAll: Bool = service.status.endsWatches
        if endsAll || confirmation.hasTimedOut(at: now) {
            confirmation.restartTimeout(at: now)
            for case let subscription? in subscriptions where endsAll || subscription.watcher.needsMajority {
                enqueue(.end(subscription, .unavailable, nil))
            }
        }
        for slot in SlotTimers.staggered(subscriptions.count, every: Self.presenceInterval, at: now) {
            if let subscription = subscriptions[slot] { checkPresence(of: subscription) }
        }
        for slot in pollDeadlines.takeExpired(at: now) {
            if let subscription = subscriptions[slot] { enqueue(.progress(subscription)) }
        }
        if confirmation.isDue(at: now) { beginConfirmation() }
    }

    private func checkAccessIfTokensChanged() {
        let generation = authenticator.refresh()
        // Waiting for a short queue keeps frequent token changes from piling up checks.
        guard generation != checkedGeneration, scheduler.jobs.count < subscriptions.count else { return }
        checkedGeneration = generation
        for case let subscription? in subscriptions { enqueue(.checkAccess(subscription)) }
    }

    private func beginConfirmation() {
        let intervals = subscriptions.lazy.compactMap { $0?.watcher.request.progress.confirmationInterval }
        confirmation.beginRead(nextInterval: intervals.min() ?? ProgressInterval.maxConfirmationInterval)
        read(.changes(after: nil, maxBytes: 0), .linearizable, .confirmation)
    }

    /// Without progress lines, no failed write reveals that a client has left.
    private func checkPresence(of subscription: Subscription) {
        let isHeld: Bool = !subscription.hasStarted && !subscription.watcher.needsMajority
        let isSilent: Bool = isHeld || subscription.watcher.isSilent
        guard subscription.watcher.isPoll || isSilent else { return }
        if subscription.connection.hasLeftBeforeStart {
            enqueue(.end(subscription, .unavailable, .halfClosedWhileWaiting))
        } else if isSilent {
            subscription.connection.markAsLongPoll()
        }
    }

    /// Sends a progress line to quiet watchers once the tail reader has reached the confirmed index.
    func reportConfirmation() {
        guard let matched = tail.cursor?.matched else { return }
        let isDue = confirmation.takeReport(matchedThrough: matched)
        guard isDue else { return }
        for case let subscription? in subscriptions where subscription.isIdle && isQuiet(subscription) {
            enqueue(.progress(subscription))
        }
    }
}
