import NIOCore
import Synchronization
import VikPlatform

/// The metrics that only a node's gateway can measure. Any thread records and reads them under a short lock.
package final class GatewayMetrics: Sendable {
    private struct State {
        var answerTime: Histogram = .times
        var watchers: Int = 0
        var lostWatchers: UInt64 = 0
        var etcdRequests: UInt64 = 0
        var rejectedRequests: [AuthFailure: UInt64] = [:]
        var observedRequests: [AuthFailure: UInt64] = [:]
    }

    private let state: Mutex<State> = Mutex(State())

    package init() {}

    /// Records that `count` write responses reached their connections `delay` after the node replied.
    package func observeAnswers(_ count: Int, delay: TimeAmount) {
        state.withLock { $0.answerTime.observe(delay, times: UInt64(count)) }
    }

    /// Adjusts the number of watchers by `change`.
    package func observeWatchers(_ change: Int) {
        state.withLock { $0.watchers += change }
    }

    /// Records that a watcher was disconnected because it stopped reading.
    package func observeLostWatcher() {
        state.withLock { $0.lostWatchers += 1 }
    }

    /// Counts a request to one of etcd's routes.
    package func observeEtcdRequest() {
        state.withLock { $0.etcdRequests += 1 }
    }

    /// Counts a request that failed the check of its token, and was rejected or only observed.
    package func observe(_ failure: AuthFailure, isRejected: Bool) {
        state.withLock { state in
            if isRejected {
                state.rejectedRequests[failure, default: 0] += 1
            } else {
                state.observedRequests[failure, default: 0] += 1
            }
        }
    }

    /// Fills in the fields of `metrics` that the node's loop leaves empty.
    package func copy(into metrics: inout NodeMetrics) {
        state.withLock { state in
            metrics.answerTime = state.answerTime
            metrics.watchers = state.watchers
            metrics.lostWatchers = state.lostWatchers
            metrics.etcdRequests = state.etcdRequests
            metrics.rejectedRequests = state.rejectedRequests
            metrics.observedRequests = state.observedRequests
        }
    }
}
