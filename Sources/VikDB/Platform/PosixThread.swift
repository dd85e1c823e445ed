import Glibc

/// A thread of the operating system. It inherits the priority and the signal mask of the thread that starts it.
///
/// Its creator must call ``join()`` exactly once, or the thread's stack is never freed.
package struct PosixThread {
    private final class Body {
        let run: () -> Void

        init(run: @escaping () -> Void) {
            self.run = run
        }
    }

    private let handle: pthread_t

    package init(_ body: @escaping @Sendable () -> Void) throws(SystemCallFailure) {
        try self.init(lending: body)
    }

    /// Starts a thread whose `body` uses state that is not thread-safe. The caller must not touch that state until
    /// ``join()`` has returned.
    init(lending body: @escaping () -> Void) throws(SystemCallFailure) {
        handle = try Self.start(body, attributes: nil)
    }

    /// Waits until the thread has ended.
    package func join() {
        check(pthread_join(handle, nil), "pthread_join")
    }

    /// Starts a thread that is never joined.
    static func startDetached(_ body: @escaping @Sendable () -> Void) throws(SystemCallFailure) {
        // Avoid `pthread_attr_t()`: the compiler attributes it to whichever C module it loaded first.
        let attributes = UnsafeMutablePointer<pthread_attr_t>.allocate(capacity: 1)
        defer { attributes.deallocate() }
        try requireSuccess(pthread_attr_init(attributes))
        defer { pthread_attr_destroy(attributes) }
        try requireSuccess(pthread_attr_setdetachstate(attributes, Int32(PTHREAD_CREATE_DETACHED)))
        _ = try start(body, attributes: attributes)
    }

    private static func start(_ body: @escaping () -> Void, attributes: UnsafeMutablePointer<pthread_attr_t>?)
        throws(SystemCallFailure) -> pthread_t
    {
        var handle = pthread_t()
        // The new thread takes over this reference.
        let reference = Unmanaged.passRetained(Body(run: body))
        let code = pthread_create(
            &handle, attributes,
            { reference in
                Unmanaged<Body>.fromOpaque(reference!).takeRetainedValue().run()
                return nil
            }, reference.toOpaque())
        if code != 0 { reference.release() }
        try requireSuccess(code)
        return handle
    }

    private static func requireSuccess(_ code: Int32) throws(SystemCallFailure) {
        guard code == 0 else { throw SystemCallFailure(code: code) }
    }
}
