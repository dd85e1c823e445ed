#if Services
    import ServiceLifecycle

    extension VikMirror: Service {}
    extension VikElection: Service {}
    extension VikRegistration: Service {}
#endif

enum GracefulShutdown {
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
