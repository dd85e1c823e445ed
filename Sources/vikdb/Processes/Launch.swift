@preconcurrency import Glibc
import VikDB

/// How to start another program. It inherits what this process inherited, and none of the descriptors that it opened.
struct Launch {
    /// The descriptors that this process can come to use: the lowest that were free when it started. NIO does not mark
    /// its own as close-on-exec, and may open one at any moment.
    static let ownDescriptors = Array((3..<Int32.max).lazy.filter { fcntl($0, F_GETFD) < 0 }.prefix(128))

    /// Starts with the program's name.
    var arguments: [[UInt8]]
    /// Added to the environment. They must not contain zero bytes.
    var variables: [String: [UInt8]] = [:]
    /// Descriptors of this process, and their numbers in the new one.
    var descriptors: [(own: Int32, new: Int32)] = []
    var hasOwnGroup = false
    var blocksSignals = false

    struct Failure: Error {
        let code: Int32
        /// Whether no executable file has the name, as opposed to a file that does not start.
        var isMissing = false

        func sentence(for arguments: [[UInt8]]) -> String {
            "cannot run \(String(decoding: arguments[0], as: UTF8.self)): \(errorText(code))"
        }
    }

    /// The file that a command's name stands for, as `execvp` finds it.
    static func locate(_ name: [UInt8]) throws(Failure) -> [UInt8] {
        let slash = UInt8(ascii: "/")
        let path = getenv("PATH").map { Array(bytesOf: $0) } ?? Array("/bin:/usr/bin".utf8)
        let candidates =
            name.contains(slash) || name.isEmpty
            ? [name]
            : path.split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false)
                .map { ($0.isEmpty ? Array(".".utf8) : Array($0)) + [slash] + name }
        var code = ENOENT
        for candidate in candidates {
            var (file, status) = (candidate.cString, stat())
            guard stat(&file, &status) == 0 else {
                if candidates.count == 1 { code = errno }
                continue
            }
            if status.st_mode & S_IFMT == S_IFREG, access(file, X_OK) == 0 { return candidate }
            code = EACCES
        }
        throw Failure(code: code, isMissing: true)
    }

    /// Starts the program that the first argument names.
    func start() throws(Failure) -> pid_t {
        let file = try Self.locate(arguments[0])
        do throws(Failure) {
            return try start(file)
        } catch {
            guard error.code == ENOEXEC else { throw error }
            // A script without #!, as shells and `execvp` run it.
            var script = self
            script.arguments = [Array("/bin/sh".utf8), file] + arguments.dropFirst()
            return try script.start(script.arguments[0])
        }
    }

    func start(_ file: [UInt8]) throws(Failure) -> pid_t {
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        for (own, new) in descriptors { posix_spawn_file_actions_adddup2(&actions, own, new) }
        for own in Self.ownDescriptors where !descriptors.contains(where: { $0.new == own }) {
            posix_spawn_file_actions_addclose(&actions, own)
        }

        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        // NIO ignores SIGPIPE, and the calling thread may block any signal.
        var (defaults, mask) = (Signals.set([SIGPIPE]), Signals.set([]))
        if blocksSignals { sigfillset(&mask) }
        posix_spawnattr_setsigdefault(&attributes, &defaults)
        posix_spawnattr_setsigmask(&attributes, &mask)
        let flags = POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK | (hasOwnGroup ? POSIX_SPAWN_SETPGROUP : 0)
        posix_spawnattr_setflags(&attributes, Int16(flags))

        var (words, settings) = (Self.cStrings(arguments), Self.cStrings(environment))
        defer { for pointer in words + settings { free(pointer) } }
        // If SIGCHLD is ignored, the exit status is lost.
        signal(SIGCHLD, SIG_DFL)
        var process = pid_t()
        let code = posix_spawn(&process, file.cString, &actions, &attributes, &words, &settings)
        guard code == 0 else { throw Failure(code: code) }
        return process
    }

    private var environment: [[UInt8]] {
        let inherited = (0...).lazy.map { environ[$0] }.prefix { $0 != nil }.compactMap { $0.map(Array.init(bytesOf:)) }
        return inherited.filter {
            variables[String(decoding: $0.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self)] == nil
        }
            + variables.map { Array("\($0)=".utf8) + $1 }
    }

    private static func cStrings(_ strings: [[UInt8]]) -> [UnsafeMutablePointer<CChar>?] {
        strings.map { strdup($0.cString) } + [nil]
    }

    /// A wait status as a shell would report it.
    static func exitStatus(_ status: Int32) -> Int32 { status & 0x7F == 0 ? status >> 8 & 0xFF : 128 + status & 0x7F }
}

extension [UInt8] {
    init(bytesOf text: UnsafeMutablePointer<CChar>) {
        self.init(UnsafeRawBufferPointer(start: text, count: strlen(text)))
    }

    fileprivate var cString: [CChar] { map { CChar(truncatingIfNeeded: $0) } + [0] }
}
