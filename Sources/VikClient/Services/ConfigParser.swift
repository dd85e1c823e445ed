#if Services
    import Configuration
    import Logging
    import Synchronization

    /// Translates between the keys and values of swift-configuration and those of a folder.
    final class ConfigParser: Sendable {
        /// Beyond this many, invalid values may be reported again.
        private static let maxReported: Int = 1_000

        private let prefix: String
        private let secrets: SecretsSpecifier<String, String>
        private let logger: Logger?
        /// The version of each key whose value has been reported as invalid.
        private let reported = Mutex<[VikBytes: UInt64]>([:])

        init(prefix: String, secrets: SecretsSpecifier<String, String>, logger: Logger?) {
            self.prefix = prefix
            self.secrets = secrets
            self.logger = logger
        }

        func name(of key: AbsoluteConfigKey) -> String { prefix + key.components.joined(separator: "/") }

        func parse(_ entry: VikClient.Entry?, named name: String, as type: ConfigType) throws(VikError) -> LookupResult
        {
            guard let entry else { return LookupResult(encodedKey: name, value: nil) }
            guard var text = entry.value.string else { throw report(entry, "is not UTF-8") }
            // Values often come from files.
            if text.first == "\u{FEFF}" { text.removeFirst() }
            if text.last == "\n" || text.last == "\r\n" { text.removeLast() }
            let environment = EnvironmentVariablesProvider(environmentVariables: ["V": text])
            guard let content = try? environment.value(forKey: ["v"], type: type).value?.content else {
                throw report(entry, "is not of the type \(type.rawValue)")
            }
            let isSecret = secrets.isSecret(key: name, value: text)
            return LookupResult(encodedKey: name, value: ConfigValue(content, isSecret: isSecret))
        }

        /// The value may be a secret, so it is never quoted.
        private func report(_ entry: VikClient.Entry, _ fault: String) -> VikError {
            let message = "the value of \(entry.key.quoted) \(fault)"
            let isNew = reported.withLock { reported in
                if reported.count > Self.maxReported { reported.removeAll() }
                return reported.updateValue(entry.version, forKey: entry.key) != entry.version
            }
            if isNew { logger?.warning("\(message)") }
            return VikError(.invalidConfiguration, message)
        }
    }
#endif
