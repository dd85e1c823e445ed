/// A thread that is never joined. It may hang forever without holding up anything else, not even process exit.
package enum DetachedThread {
    /// Runs `body` on a new thread with all signals blocked, so that signals to the process reach the main thread.
    ///
    /// - Returns: False if the system cannot create a thread, in which case `body` never runs.
    package static func run(_ body: @escaping @Sendable () -> Void) -> Bool {
        // The new thread inherits the mask.
        SignalSet.all.whileBlocked { (try? PosixThread.startDetached(body)) != nil }
    }
}
