#if Services
    import Configuration
    import ServiceLifecycle

    /// A provider for swift-configuration. With the prefix `config/`, `mail.rate` is the key `config/mail/rate`.
    ///
    /// Values parse as environment variables do, without a final newline. One that does not parse is logged by its key,
    /// because a `ConfigReader` silently uses its default. Only fetching makes a request.
    public struct VikProvider: ConfigProvider, Service {
        private struct Snapshot: ConfigSnapshot, CustomReflectable {
            let providerName: String
            let state: VikMirror.Snapshot
            let parser: ConfigParser

            /// Keeps secrets out of `print` and `dump`.
            var customMirror: Mirror { Mirror(self, children: ["position": state.position], displayStyle: .struct) }

            func value(forKey key: AbsoluteConfigKey, type: ConfigType) throws -> LookupResult {
                let name = parser.name(of: key)
                return try parser.parse(state.entries[name.vikBytes], named: name, as: type)
            }
        }

        public let providerName: String = "VikProvider"
        private let db: VikClient
        private let mirror: VikMirror
        private let parser: ConfigParser

        /// Reads all keys of a folder. They stay up to date only during ``run()``.
        ///
        /// `secretsSpecifier` gets whole keys, such as `config/mail/password`.
        public init(_ db: VikClient, prefix: String, secretsSpecifier: SecretsSpecifier<String, String> = .none)
            async throws
        {
            guard prefix.isEmpty || prefix.hasSuffix("/") else {
                throw VikError(.invalidConfiguration, "the prefix \(prefix.debugDescription) must end with a slash")
            }
            self.db = db
            parser = ConfigParser(prefix: prefix, secrets: secretsSpecifier, logger: try db.pool.get().dialer.logger)
            mirror = try await db.mirror(prefix: prefix)
        }

        /// See ``VikMirror/run()``.
        public func run() async throws { try await mirror.run() }

        public func snapshot() -> any ConfigSnapshot { snapshot(of: mirror.snapshot) }

        public func value(forKey key: AbsoluteConfigKey, type: ConfigType) throws -> LookupResult {
            try snapshot().value(forKey: key, type: type)
        }

        public func fetchValue(forKey key: AbsoluteConfigKey, type: ConfigType) async throws -> LookupResult {
            let name = parser.name(of: key)
            return try parser.parse(await db.get(name), named: name, as: type)
        }

        public nonisolated(nonsending) func watchValue<Return: ~Copyable>(
            forKey key: AbsoluteConfigKey, type: ConfigType,
            updatesHandler:
                nonisolated(nonsending) (ConfigUpdatesAsyncSequence<Result<LookupResult, any Error>, Never>)
                async throws -> Return
        ) async throws -> Return {
            let name = parser.name(of: key)
            let last = LastValue()
            let entries = mirror.snapshots().map { $0.entries[name.vikBytes] }
            let changed = entries.filter { await last.replace(with: $0?.value) }
            let results = changed.map { entry in Result { try parser.parse(entry, named: name, as: type) } }
            return try await updatesHandler(ConfigUpdatesAsyncSequence(results))
        }

        public nonisolated(nonsending) func watchSnapshot<Return: ~Copyable>(
            updatesHandler:
                nonisolated(nonsending) (ConfigUpdatesAsyncSequence<any ConfigSnapshot, Never>) async throws -> Return
        ) async throws -> Return {
            try await updatesHandler(ConfigUpdatesAsyncSequence(mirror.snapshots().map { snapshot(of: $0) }))
        }

        private func snapshot(of state: VikMirror.Snapshot) -> any ConfigSnapshot {
            Snapshot(providerName: providerName, state: state, parser: parser)
        }
    }

    private actor LastValue {
        private var isSet: Bool = false
        private var value: VikBytes?

        /// - Returns: whether it is the first value, or another one.
        func replace(with next: VikBytes?) -> Bool {
            defer { (isSet, value) = (true, next) }
            return !isSet || value != next
        }
    }
#endif
