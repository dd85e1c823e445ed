import ArgumentParser
import Glibc
import VikCommandLine
import VikNetwork
import VikPlatform
import VikWire

/// `vikdb certs`: creates a CA and certificates for the nodes and clients of a cluster.
struct CertsCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "certs",
        abstract: "Creates certificates for HTTPS and for authentication between nodes.",
        discussion: """
            Each argument describes one certificate: the host names and addresses of a machine, or the name of a \
            client.

              vikdb certs 10.0.0.1,db1.example 10.0.0.2,db2.example

            This creates 10.0.0.1.pem, 10.0.0.1.key and so on in ./certs. The first run also creates the CA that signs \
            them (ca.pem and ca.key), and later runs reuse it. Nodes and clients need ca.pem. Keep ca.key secret: \
            anyone who has it can impersonate any node.

            -renew keeps the names that a certificate already has. To drop one, delete the certificate first.

            Any certificate signed by the CA in -peer-ca-file can also impersonate any node, so create client \
            certificates with a separate CA, in another -dir.

            The CA is valid for ten years. -renew-authority keeps its name and key, so existing certificates stay \
            valid. Copy the new ca.pem to nodes and clients before the old one expires.
            """)

    private static let defaultDirectory: String = "./certs"

    @Option(
        name: .both("dir"),
        help: .value("directory", "Directory for the CA and the certificates.", default: defaultDirectory),
        completion: .directory, transform: FlagValues.directory)
    var dir: String = Self.defaultDirectory

    @Option(
        name: .both("days"),
        help: .value(
            "count",
            "Validity of the certificates, capped at \(CertificateAuthority.maxValidDays - 1) days (the limit on Apple "
                + "systems) and at the CA's expiry date. From 1 to 3650.", default: "365"),
        transform: FlagValues.number(1...3_650))
    var days = 365

    @Flag(name: .both("renew"), help: "Replace existing certificates and their keys, keeping their other names.")
    var renews = false

    @Flag(
        name: .both("renew-authority"),
        help: "First renew the CA for ten years. Certificates it has signed stay valid.")
    var renewsAuthority = false

    @Argument(help: ArgumentHelp("Names of one machine or client.", valueName: "name,…"))
    var names: [String] = []

    func validate() throws {
        guard !names.isEmpty || renewsAuthority else {
            throw ValidationError("expected the names of a machine or client, such as localhost,127.0.0.1")
        }
        for argument in names {
            let names = Self.split(argument)
            guard names.count <= HostList.maxCount, names.allSatisfy(HostList.isHost) else {
                throw ValidationError("\"\(argument)\" is not a list of host names and addresses without ports")
            }
            // A client's name is never matched, so its certificate must stay renewable.
            if !renews || access("\(dir)/\(names[0]).pem", F_OK) != 0 { try HostList.requireMatchable(names) }
            guard names[0] != "ca" else {
                throw ValidationError("\"ca\" is reserved for the CA's files: put another name first")
            }
        }
    }

    private static func split(_ argument: String) -> [String] {
        argument.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    }

    func execute() -> Int32 {
        do throws(NewFile.Failure) {
            warnOfSecondAuthority()
            let authority = renewsAuthority ? try renewedAuthority() : try authority()
            for argument in names {
                let names = renews ? namesForRenewal(Self.split(argument)) : Self.split(argument)
                try write(authority.chained(authority.sign(names: names, validDays: days)), as: names[0])
                print("\(LogText.escaped(dir))/\(names[0]).pem and .key for \(names.joined(separator: ", "))")
            }
            if !names.isEmpty {
                print("signed by \(LogText.escaped(dir))/ca.pem, which nodes and clients need")
                warnIfShortened(by: authority)
            }
            return EXIT_SUCCESS
        } catch {
            StandardError.write(line: "vikdb certs: \(error)")
            return EXIT_FAILURE
        }
    }

    /// Loads the CA, or creates it if there is none yet.
    private func authority() throws(NewFile.Failure) -> CertificateAuthority {
        guard let authority = try existingAuthority() else { return try newAuthority() }
        let now = time(nil)
        let validity = authority.validity
        if now > validity.upperBound {
            throw NewFile.Failure(
                path: certificatePath,
                reason:
                    "it expired on \(CertificateValidity.date(validity.upperBound)), so new certificates would be rejected; "
                    + "-renew-authority renews it for ten years")
        }
        if now < validity.lowerBound {
            throw NewFile.Failure(
                path: certificatePath,
                reason: "it is not valid before \(CertificateValidity.date(validity.lowerBound)), and it is "
                    + "\(CertificateValidity.date(now)) by this machine's clock; correct the clock")
        }
        return authority
    }

    /// A new CA is often a slip, because the command was run in another directory than the first time.
    private func newAuthority() throws(NewFile.Failure) -> CertificateAuthority {
        let isBesideAuthority = Self.isInAuthorityDirectory
        if renews, isBesideAuthority { throw misplacedAuthority }
        if mkdir(dir, 0o755) != 0, errno != EEXIST { throw NewFile.Failure(path: dir, reason: errorText(errno)) }
        let authority = CertificateAuthority()
        try NewFile.write(authority.files.key, to: "\(dir)/ca.key", mode: 0o600)
        try NewFile.write(authority.files.certificate, to: certificatePath, mode: 0o644)
        if renews || isBesideAuthority {
            StandardError.warn(
                "certs",
                "WARNING: \(dir) had no CA, so a NEW CA was created. Nodes and clients that trust another ca.pem will "
                    + "reject these certificates. To use an existing CA, delete the new files and run this with "
                    + (isBesideAuthority ? "-dir ." : "-dir and the directory of its ca.key"))
        } else {
            print("created a new CA in \(LogText.escaped(dir)); to use an existing one, give its directory in -dir")
        }
        return authority
    }

    /// An earlier slip inside the CA's directory may have left another CA in the default directory below it.
    private func warnOfSecondAuthority() {
        guard dir == Self.defaultDirectory, Self.isInAuthorityDirectory, access(certificatePath, F_OK) == 0 else {
            return
        }
        StandardError.warn(
            "certs", "WARNING: this uses the CA in \(dir), but the current directory has one too; use that with -dir .")
    }

    private static var isInAuthorityDirectory: Bool { access("ca.pem", F_OK) == 0 && access("ca.key", F_OK) == 0 }

    private var misplacedAuthority: NewFile.Failure {
        NewFile.Failure(path: dir, reason: "there is no CA here, but the current directory has one; use it with -dir .")
    }

    /// `given`, followed by the other names of the certificate that is being replaced.
    private func namesForRenewal(_ given: [String]) -> [String] {
        let path = "\(dir)/\(given[0]).pem"
        // Its owner is not checked, because it may belong to a service.
        let file = try? PrivateFile.readUnchecked(path, as: .pem, maxBytes: Self.maxFileBytes)
        guard let former = file.flatMap({ PeerCertificate(pem: $0) }) else {
            StandardError.warn("certs", "\(path) is missing or unreadable, so it gets only the names given here")
            return given
        }
        var names = given
        for name in former.hosts where !names.contains(where: { Self.canonical($0) == Self.canonical(name) }) {
            if HostList.isHost(String(name.trimmingPrefix("*."))) {
                names.append(name)
            } else {
                StandardError.warn("certs", "\(path) loses the name \"\(name)\", which is not a valid host")
            }
        }
        return names
    }

    private static func canonical(_ name: String) -> String {
        (try? HostPort(host: name, port: 1))?.canonical.host ?? name
    }

    private func renewedAuthority() throws(NewFile.Failure) -> CertificateAuthority {
        guard let former = try existingAuthority() else {
            if Self.isInAuthorityDirectory { throw misplacedAuthority }
            throw NewFile.Failure(
                path: certificatePath, reason: "there is no CA yet; vikdb certs NAME creates one")
        }
        guard let authority = former.renewed() else {
            throw NewFile.Failure(
                path: certificatePath, reason: "it was signed by another CA, which must renew it")
        }
        try NewFile.write(authority.files.certificate, to: certificatePath, mode: 0o644, access: .inherited)
        let end = authority.validity.upperBound
        let formerEnd = former.validity.upperBound
        print(
            "\(certificatePath) is valid until \(CertificateValidity.date(end)); copy it to nodes and clients; the old "
                + "one \(formerEnd < time(nil) ? "expired" : "expires") on \(CertificateValidity.date(formerEnd))")
        return authority
    }

    private var certificatePath: String { "\(dir)/ca.pem" }

    /// Nil if there is none yet.
    private func existingAuthority() throws(NewFile.Failure) -> CertificateAuthority? {
        let key = "\(dir)/ca.key"
        let hasCertificate = try exists(certificatePath)
        let hasKey = try exists(key)
        guard hasCertificate || hasKey else { return nil }
        let files = CertificateAuthority.Files(
            certificate: try read(certificatePath, isPublic: true), key: try read(key, isPublic: false))
        guard let authority = CertificateAuthority(files) else {
            throw NewFile.Failure(path: key, reason: "it does not hold the key of \(certificatePath)")
        }
        return authority
    }

    private func warnIfShortened(by authority: CertificateAuthority) {
        let end = authority.end(afterDays: days)
        let cause: String
        if end == authority.validity.upperBound {
            cause = "the CA expires then; -renew-authority renews it for ten years"
        } else if days > CertificateAuthority.maxValidDays {
            cause = "Apple systems reject certificates valid for more than \(CertificateAuthority.maxValidDays) days"
        } else {
            return
        }
        StandardError.write(line: "vikdb certs: valid until \(CertificateValidity.date(end)) only: \(cause)")
    }

    /// A file that cannot be looked up must not be replaced as if it were missing.
    private func exists(_ path: String) throws(NewFile.Failure) -> Bool {
        if access(path, F_OK) == 0 { return true }
        guard errno == ENOENT || errno == ENOTDIR else { throw NewFile.Failure(path: path, reason: errorText(errno)) }
        return false
    }

    private static let maxFileBytes = 1 << 16

    private func read(_ path: String, isPublic: Bool) throws(NewFile.Failure) -> [UInt8] {
        do throws(PrivateFile.Failure) {
            return try PrivateFile.read(path, as: .pem, maxBytes: Self.maxFileBytes, isPublic: isPublic)
        } catch {
            throw NewFile.Failure(path: path, reason: "\(error)")
        }
    }

    private func write(_ files: CertificateAuthority.Files, as name: String) throws(NewFile.Failure) {
        let certificate = "\(dir)/\(name).pem"
        let key = "\(dir)/\(name).key"
        for path in [certificate, key] where !renews {
            if try exists(path) { throw NewFile.Failure(path: path, reason: "it already exists; -renew replaces it") }
        }
        // Write the key first: a certificate is useless without it.
        try NewFile.write(files.key, to: key, mode: 0o600, access: .inherited)
        try NewFile.write(files.certificate, to: certificate, mode: 0o644, access: .inherited)
    }
}
