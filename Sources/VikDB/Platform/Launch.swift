import Glibc

/// How to start another program. It inherits what this process inherited, and none of the descriptors that it opened.
package struct Launch {
    /// The descriptors that this process can come to use: the lowest that were free when this was first read. NIO does
    /// not mark its own as close-on-exec, and may open one at any moment, so a program should read this as it starts.
    package static let ownDescriptors: [Int32] = {
        let free = (STDERR_FILENO + 1..<Int32.max).lazy.filter { fcntl($0, F_GETFD) < 0 }
        return Array(free.prefix(128))
    }()

    /// Starts with the program's name.
    package var arguments: [[UInt8]]
    /// Added to the environment. They must not contain zero bytes.
    package var variables: [String: [UInt8]]
    /// Descriptors of this process, and their numbers in the new one.
    package var descriptors: [(own: Int32, new: Int32)]
    /// Whether it gets a process group of its own, which the terminal's signals do not reach.
    package var hasOwnGroup: Bool
    /// Whether it starts with all signals blocked, rather than none.
    package var blocksSignals: Bool

    package init(
        arguments: [[UInt8]], variables: [String: [UInt8]] = [:], descriptors: [(own: Int32, new: Int32)] = [],
        hasOwnGroup: Bool = false, blocksSignals: Bool = false
    ) {
        self.arguments = arguments
        self.variables = variables
        self.descriptors = descriptors
        self.hasOwnGroup = hasOwnGroup
        self.blocksSignals = blocksSignals
    }

    package struct Failure: Error {
        package let code: Int32
        /// Whether no executable file has the name, as opposed to a file that does not start.
        package let isMissing: Bool

        package init(code: Int32, isMissing: Bool = false) {
            self.code = code
            self.isMissing = isMissing
        }

        package func sentence(for arguments: [[UInt8]]) -> String {
            "cannot run \(String(decoding: arguments[0], as: UTF8.self)): \(errorText(code))"
        }
    }

    /// The file that a command's name stands for, as `execvp` finds it.
    package static func locate(_ name: [UInt8]) throws(Failure) -> [UInt8] {
        let candidates = candidatePaths(for: name)
        var code = ENOENT
        for candidate in candidates {
            var file = candidate.cString
            var status = stat()
            guard stat(&file, &status) == 0 else {
                if candidates.count == 1 { code = errno }
                continue
            }
            let isRegularFile = status.st_mode & S_IFMT == S_IFREG
            if isRegularFile, access(file, X_OK) == 0 { return candidate }
            code = EACCES
        }
        throw Failure(code: code, isMissing: true)
    }

    /// A name with a slash is a path already. Any other is looked for in each directory of `PATH`.
    private static func candidatePaths(for name: [UInt8]) -> [[UInt8]] {
        let slash = UInt8(ascii: "/")
        if name.isEmpty || name.contains(slash) { return [name] }
        let path = getenv("PATH").map { Array(bytesOf: $0) } ?? Array("/bin:/usr/bin".utf8)
        return path.split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false).map { entry in
            // An empty entry stands for the working directory.
            let directory: [UInt8] = entry.isEmpty ? Array(".".utf8) : Array(entry)
            return directory + [slash] + name
        }
    }

    /// Starts the program that the first argument names.
    package func start() throws(Failure) -> pid_t {
        let file = try Self.locate(arguments[0])
        do throws(Failure) {
            return try start(file)
        } catch {
            guard error.code == ENOEXEC else { throw error }
            // Shells and `execvp` take such a file for a script without a #! line.
            var script = self
            script.arguments = [Array("/bin/sh".utf8), file] + arguments.dropFirst()
            return try script.start(script.arguments[0])
        }
    }

    /// Starts this file, whatever the first argument is. The caller must reap the process.
    package func start(_ file: [UInt8]) throws(Failure) -> pid_t {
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
        var defaults = SignalSet([SIGPIPE]).rawValue
        var mask = blocksSignals ? SignalSet.all.rawValue : SignalSet([]).rawValue
        posix_spawnattr_setsigdefault(&attributes, &defaults)
        posix_spawnattr_setsigmask(&attributes, &mask)
        var flags = POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK
        if hasOwnGroup { flags |= POSIX_SPAWN_SETPGROUP }
        posix_spawnattr_setflags(&attributes, Int16(flags))

        var words = Self.cStrings(arguments)
        var settings = Self.cStrings(environment)
        defer { for pointer in words + settings { free(pointer) } }
        // If SIGCHLD is ignored, the exit status is lost.
        signal(SIGCHLD, SIG_DFL)
        var process = pid_t()
        let code = posix_spawn(&process, file.cString, &actions, &attributes, &words, &settings)
        guard code == 0 else { throw Failure(code: code) }
        return process
    }

    /// The environment of this process with ``variables`` set, as entries of the form NAME=VALUE.
    private var environment: [[UInt8]] {
        var entries: [[UInt8]] = []
        var position = 0
        while let text = environ[position] {
            let entry = Array(bytesOf: text)
            let name = String(decoding: entry.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self)
            if variables[name] == nil { entries.append(entry) }
            position += 1
        }
        for (name, value) in variables { entries.append(Array("\(name)=".utf8) + value) }
        return entries
    }

    /// A list that ends with nil, as `exec` expects. The caller must free the strings.
    private static func cStrings(_ strings: [[UInt8]]) -> [UnsafeMutablePointer<CChar>?] {
        strings.map { strdup($0.cString) } + [nil]
    }

    /// A wait status as a shell would report it.
    package static func exitStatus(_ status: Int32) -> Int32 {
        // Swift does not import the macros WTERMSIG and WEXITSTATUS.
        let fatalSignal = status & 0x7F
        guard fatalSignal == 0 else { return SignalSet.exitStatus(for: fatalSignal) }
        return (status >> 8) & 0xFF
    }
}

extension [UInt8] {
    package init(bytesOf text: UnsafeMutablePointer<CChar>) {
        self.init(UnsafeRawBufferPointer(start: text, count: strlen(text)))
    }

    fileprivate var cString: [CChar] { map { CChar(truncatingIfNeeded: $0) } + [0] }
}
