import Glibc
import VikDB
import VikNetwork

/// A group of files that a running node reloads when they change.
struct LiveFiles: Sendable {
    let paths: [String]
    /// The paths of the node's certificate and of the CA file.
    private let certificate: String?
    private let authorities: String?
    /// The fingerprints of a file's contents, by path. They are logged after it is reloaded.
    var fingerprints: [String: @Sendable () -> String] = [:]
    /// What to log if they cannot be used.
    var failureText = "changed files cannot be used, so their former contents stay in use"
    /// The file versions at the last read attempt, the last successful load, and the last poll.
    private var tried: [FileVersion?]
    private var taken: [FileVersion?]
    private var seen: [FileVersion?]
    /// Why the last read attempt failed.
    private var rejection: String?
    private let read: @Sendable () throws(StartError) -> Void
    /// The validity periods of the certificates in use.
    let validities: @Sendable () -> [CertificateValidity]

    /// Reads the files for the first time.
    ///
    /// - Parameter fallback: replaces the value if a later read fails. Without one, the previous value stays in use.
    /// - Throws: any error from `read`.
    static func reading<Value: Sendable>(
        _ paths: [String], certificate: String?, authorities: String?,
        validities: @escaping @Sendable (Value) -> [CertificateValidity], fallback: Value? = nil,
        _ read: @escaping @Sendable () throws(StartError) -> Value
    ) throws(StartError) -> (value: Rotating<Value>, files: LiveFiles) {
        let versions = paths.map(FileVersion.init)
        let value = Rotating(try read())
        let files = LiveFiles(
            paths: paths, certificate: certificate, authorities: authorities, versions,
            read: { () throws(StartError) in
                let new: Value
                do throws(StartError) {
                    new = try read()
                } catch {
                    if let fallback { value.replace(with: fallback) }
                    throw error
                }
                let found = validities(new)
                if let problem = Self.problem(with: found.filter { !$0.isAuthority }) {
                    throw .flags("\(certificate ?? ""): the certificate \(problem)")
                }
                if let problem = Self.problem(with: found.filter { $0.source == .authorities }) {
                    throw .flags("\(authorities ?? ""): the CA certificate \(problem)")
                }
                value.replace(with: new)
            }, validities: { validities(value.current) })
        return (value, files)
    }

    private init(
        paths: [String], certificate: String?, authorities: String?, _ versions: [FileVersion?],
        read: @escaping @Sendable () throws(StartError) -> Void,
        validities: @escaping @Sendable () -> [CertificateValidity]
    ) {
        self.paths = paths
        self.certificate = certificate
        self.authorities = authorities
        tried = versions
        taken = versions
        seen = versions
        self.read = read
        self.validities = validities
    }

    /// Describes the problem if none of the certificates is currently valid.
    private static func problem(with validities: [CertificateValidity]) -> String? {
        let now = time(nil)
        guard let last = validities.max(by: { $0.validity.upperBound < $1.validity.upperBound }),
            !validities.contains(where: { $0.validity.contains(now) })
        else { return nil }
        if last.validity.upperBound < now { return "has expired" }
        return
            "is not valid until \(CertificateValidity.date(last.validity.lowerBound)): is this machine's clock behind?"
    }

    /// The file that holds a certificate.
    func path(of validity: CertificateValidity) -> String {
        (validity.source == .own ? certificate : authorities) ?? ""
    }

    /// Reads the files if they have changed, if they could not be used before, or on request.
    ///
    /// - Returns: the paths that have changed since the last successful load.
    /// - Throws: if the files cannot be used, once per problem.
    mutating func update(isAsked: Bool) throws(StartError) -> [String] {
        let versions = paths.map(FileVersion.init)
        defer { seen = versions }
        let isNew = isAsked || versions != tried
        // Wait for two identical polls, since the files may still be being written. Retry rejected files even if they
        // are unchanged: a certificate may have become valid, or a directory's permissions may have been fixed.
        let needsReading = isNew || rejection != nil
        let isStable = versions == seen
        guard isAsked || (needsReading && isStable) else { return [] }
        tried = versions
        do throws(StartError) {
            try read()
        } catch {
            let isKnown = !isNew && rejection == "\(error)"
            rejection = "\(error)"
            if isKnown { return [] }
            throw error
        }
        rejection = nil
        let changed = paths.indices.filter { versions[$0] != taken[$0] }
        taken = versions
        return changed.map { paths[$0] }
    }
}

/// Changes when a file is written or replaced, or gets a new owner or mode.
struct FileVersion: Equatable {
    private let device: UInt
    private let inode: UInt
    private let size: Int
    private let seconds: Int
    private let nanoseconds: Int

    /// Nil if there is no such file.
    init?(_ path: String) {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        device = UInt(status.st_dev)
        inode = UInt(status.st_ino)
        size = status.st_size
        seconds = status.st_ctim.tv_sec
        nanoseconds = status.st_ctim.tv_nsec
    }
}
