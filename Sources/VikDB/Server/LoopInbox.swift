import NIOCore
import NIOPosix
import Synchronization
import VikNode

/// Passes inputs from any thread to the node's loop. It collects them under a short lock, and wakes the loop once for
/// each batch.
///
/// A sender that is itself an event loop wakes the node's loop at the end of its own turn, because more requests often
/// follow. Otherwise the first request would use a whole round of syncs and messages while the others wait.
///
/// Inputs from jobs are bounded by the number of jobs. Requests need their own limits: a gateway has one in progress
/// per connection, but it stops waiting for a hung loop, and its clients retry.
package final class LoopInbox: NodeInbox {
    private struct State {
        var inputs: [NodeInput] = []
        /// The number and bytes of requests among them.
        var requests = 0
        var requestBytes = 0
        var isClosed = false
        /// The node's loop has been woken for these inputs.
        var isAnnounced = false
        /// Loops that will wake it at the end of their turn.
        var senders: [ObjectIdentifier] = []

        /// How to wake the node's loop for an input that was just added; nil if that is done, or being done.
        mutating func takeNotice(from sender: (any EventLoop)?) -> Notice? {
            guard !isAnnounced else { return nil }
            guard let sender, requests < LoopInbox.maxGathered else {
                isAnnounced = true
                return .now
            }
            // One loop does not wait for the end of another's turn.
            guard !senders.contains(ObjectIdentifier(sender)) else { return nil }
            senders.append(ObjectIdentifier(sender))
            return .atEndOfTurn(of: sender)
        }
    }

    /// This many requests wake the node's loop immediately, because they keep it busy until the rest arrive.
    private static let maxGathered = 256

    private enum Notice {
        case now
        case atEndOfTurn(of: any EventLoop)
    }

    /// Maximum number and bytes of requests in one batch.
    package struct Limits: Sendable {
        package var requests = 131_072
        package var bytes = 256 << 20

        package init() {}
    }

    /// The result of offering a request.
    package enum Offer: Sendable {
        case taken
        /// Dropped, because the node is closed.
        case closed
        /// Dropped, because too many requests wait.
        case full
    }

    private let eventLoop: any EventLoop
    private let limits: Limits
    private let state = Mutex(State())
    /// Handles a batch, on the loop. Set there once, before the first input is posted.
    private let drain: NIOLoopBoundBox<(() -> Void)?>

    package init(eventLoop: any EventLoop, limits: Limits = Limits()) {
        self.eventLoop = eventLoop
        self.limits = limits
        drain = .makeBoxSendingValue(nil, eventLoop: eventLoop)
    }

    /// Call this on the loop.
    ///
    /// - Parameter drain: called on the loop for each batch, which it gets from ``takeAll(into:)``.
    package func connect(to drain: @escaping () -> Void) {
        self.drain.value = drain
    }

    /// Ends the reference cycle between the inbox and its reader. Call this on the loop.
    func disconnect() {
        drain.value = nil
    }

    package func post(_ input: NodeInput) {
        let sender = callingLoop
        let notice = state.withLock { state -> Notice? in
            if state.isClosed { return nil }
            state.inputs.append(input)
            return state.takeNotice(from: sender)
        }
        give(notice)
    }

    /// Posts a request, unless too many wait.
    ///
    /// - Parameter bytes: the size of its payload.
    package func offer(_ request: NodeInput, bytes: Int) -> Offer {
        let sender = callingLoop
        let (offer, notice) = state.withLock { state -> (Offer, Notice?) in
            if state.isClosed { return (.closed, nil) }
            guard state.requests < limits.requests, state.requestBytes + bytes <= limits.bytes else {
                return (.full, nil)
            }
            state.inputs.append(request)
            state.requests += 1
            state.requestBytes += bytes
            return (.taken, state.takeNotice(from: sender))
        }
        give(notice)
        return offer
    }

    /// The caller's event loop, unless it is the node's.
    private var callingLoop: (any EventLoop)? {
        MultiThreadedEventLoopGroup.currentEventLoop.flatMap { $0 === eventLoop ? nil : $0 }
    }

    private func give(_ notice: Notice?) {
        switch notice {
        case nil: break
        case .now: wake()
        case .atEndOfTurn(let sender): sender.execute { [self] in flush() }
        }
    }

    /// Wakes the node's loop, unless it has already been woken or there are no inputs.
    func flush() {
        let isDue = state.withLock { state in
            guard !state.isAnnounced, !state.inputs.isEmpty else { return false }
            state.isAnnounced = true
            return true
        }
        if isDue { wake() }
    }

    private func wake() {
        eventLoop.execute { [self] in drain.value?() }
    }

    package func takeAll(into inputs: inout [NodeInput]) {
        state.withLock { state in
            swap(&state.inputs, &inputs)
            state.isAnnounced = false
            state.senders.removeAll(keepingCapacity: true)
            state.requests = 0
            state.requestBytes = 0
        }
    }

    /// Drops all inputs, now and later: nothing may reach a closed node, or be kept for it.
    package func close() {
        state.withLock { state in
            state.isClosed = true
            state.inputs.removeAll()
        }
    }
}
