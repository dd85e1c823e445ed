import Dispatch
import Glibc
import Logging
import VikDB
import VikNetwork
import VikPlatform

/// Reloads secrets and certificates within seconds of a change to their files, or immediately on request. Warns before
/// a certificate expires.
///
/// Runs on its own thread, because the files' disk may hang.
struct Reloading: Sendable {
    private let request = Semaphore()
    private let logger: Logger

    private static let pause = DispatchTimeInterval.seconds(5)

    /// - Parameter whenReloaded: called on that thread with the path of each file whose new contents are in use.
    init(_ files: [LiveFiles], logger: Logger, whenReloaded: @escaping @Sendable (_ path: String) -> Void) {
        self.logger = logger
        let request = self.request
        _ = DetachedThread.run {
            nameThread("reload")
            var files = files
            var warnings = files.map { _ in ExpiryWarnings() }
            while true {
                for place in files.indices { Self.warn(of: files[place], &warnings[place], logger) }
                let isAsked = request.wait(timeout: .now() + Self.pause) == .success
                var isUnchanged = isAsked
                for place in files.indices {
                    let isNews = Self.update(&files[place], isAsked: isAsked, logger, whenReloaded)
                    if isNews { isUnchanged = false }
                }
                if isUnchanged {
                    logger.notice("SIGHUP: no secret or certificate file has changed")
                }
            }
        }
    }

    /// Schedules a reload of all files, after a SIGHUP. Safe on any thread.
    func ask() {
        request.signal()
    }

    /// - Returns: whether anything was logged.
    private static func update(
        _ files: inout LiveFiles, isAsked: Bool, _ logger: Logger, _ whenReloaded: (String) -> Void
    ) -> Bool {
        do throws(StartError) {
            let changed = try files.update(isAsked: isAsked)
            for path in changed {
                var metadata: Logger.Metadata = ["file": "\(path)"]
                if let fingerprint = files.fingerprints[path] { metadata["fingerprint"] = "\(fingerprint())" }
                logger.notice("reloaded a file", metadata: metadata)
                whenReloaded(path)
            }
            return !changed.isEmpty
        } catch {
            logger.error("\(files.failureText): \(error)")
            return true
        }
    }

    private static func warn(of files: LiveFiles, _ warnings: inout ExpiryWarnings, _ logger: Logger) {
        for (end, cause, daysLeft) in warnings.due(files.validities(), at: time(nil)) {
            let subject = end.isAuthority ? "an authority" : "a certificate"
            var metadata: Logger.Metadata = ["file": "\(files.path(of: end))"]
            if end.isAuthority { metadata["authority"] = "\(end.subject)" }
            if cause == .notYetValid {
                metadata["valid_from"] = "\(CertificateValidity.date(end.validity.lowerBound))"
                logger.warning("\(subject) is not valid yet: this machine's clock may be behind", metadata: metadata)
            } else {
                metadata["days_left"] = "\(daysLeft)"
                logger.warning(
                    "\(subject) \(cause == .expired ? "has expired" : "expires soon")", metadata: metadata)
            }
        }
    }
}
