import Glibc

/// A thread that is never joined. It may hang forever without holding up anything else, not even process exit.
package enum DetachedThread {
    /// Runs `body` on a new thread with all signals blocked, so that signals to the process reach the main thread.
    ///
    /// - Returns: False if the system cannot create a thread, in which case `body` never runs.
    package static func run(_ body: @escaping @Sendable () -> Void) -> Bool {
        var all = sigset_t()
        var before = sigset_t()
        sigfillset(&all)
        // The new thread inherits the mask.
        pthread_sigmask(SIG_BLOCK, &all, &before)
        defer { pthread_sigmask(SIG_SETMASK, &before, nil) }
        // Avoid `pthread_attr_t()`: the compiler attributes it to whichever C module it loaded first.
        let attributes = UnsafeMutablePointer<pthread_attr_t>.allocate(capacity: 1)
        defer { attributes.deallocate() }
        guard pthread_attr_init(attributes) == 0 else { return false }
        defer { pthread_attr_destroy(attributes) }
        guard pthread_attr_setdetachstate(attributes, Int32(PTHREAD_CREATE_DETACHED)) == 0 else { return false }
        var thread = pthread_t()
        let owned = Unmanaged.passRetained(Body(run: body))
        let code = pthread_create(
            &thread, attributes,
            { owned in
                Unmanaged<Body>.fromOpaque(owned!).takeRetainedValue().run()
                return nil
            }, owned.toOpaque())
        if code != 0 { owned.release() }
        return code == 0
    }

    private final class Body: Sendable {
        let run: @Sendable () -> Void

        init(run: @escaping @Sendable () -> Void) {
            self.run = run
        }
    }
}
