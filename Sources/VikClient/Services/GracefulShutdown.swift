#if Services
    import ServiceLifecycle

    extension VikMirror: Service {}
    extension VikElection: Service {}
    extension VikRegistration: Service {}
#endif

enum GracefulShutdown {
    static var isRequested: Bool {
        #if Services
            Task.isShuttingDownGracefully
        #else
            false
        #endif
    }

    /// Like ``cancelling(_:)``, but if `isBusy` at the shutdown, `work` has this long to end by itself.
    static func cancelling(
        _ work: @escaping Race.Work, after grace: Duration, if isBusy: @escaping @Sendable () -> Bool
    ) async throws {
        #if Services
            guard grace > .zero else { return try await cancelling(work) }
            do {
                try await Race.run(work) {
                    try await gracefulShutdown()
                    if isBusy() { try await Task.sleep(for: grace) }
                }
            } catch is CancellationError where isRequested {}
        #else
            try await work()
        #endif
    }

    /// Runs `work`. A graceful shutdown of its `ServiceGroup` cancels it, and this then returns normally.
    static func cancelling(_ work: @escaping Race.Work) async throws {
        #if Services
            do {
                try await cancelWhenGracefulShutdown(work)
            } catch is CancellationError where Task.isShuttingDownGracefully {}
        #else
            try await work()
        #endif
    }
}
