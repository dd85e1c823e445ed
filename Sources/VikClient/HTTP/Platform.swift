import NIOCore

#if canImport(Darwin)
    import Darwin
#elseif canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#elseif canImport(Android)
    import Android
#endif

/// The client's only calls to the C library.
enum Platform {
    /// Changes when a file is written or replaced.
    struct FileStamp: Equatable {
        private let inode: UInt64
        private let changedAt: Duration

        /// Nil for a missing file, and for a pipe, which can be read only once.
        init?(of path: String) {
            var status = stat()
            guard stat(path, &status) == 0, [S_IFREG, S_IFDIR].contains(status.st_mode & S_IFMT) else { return nil }
            #if canImport(Darwin)
                let time = status.st_ctimespec
            #else
                let time = status.st_ctim
            #endif
            inode = UInt64(status.st_ino)
            changedAt = .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
        }
    }

    /// `ulimit -n`.
    static var descriptorLimit: Int {
        let limit = sysconf(Int32(_SC_OPEN_MAX))
        return limit > 0 ? limit : .max
    }

    /// What the kernel holds for a socket's peer; 0 where that is not known.
    static func unacknowledgedBytes(of socket: NIOBSDSocket.Handle) -> Int {
        #if canImport(Glibc)
            var count: Int32 = 0
            return ioctl(socket, UInt(TIOCOUTQ), &count) == 0 ? Int(count) : 0
        #else
            return 0
        #endif
    }

    static var processID: Int { Int(getpid()) }

    static var hostName: String {
        var name = [CChar](repeating: 0, count: 256)
        gethostname(&name, name.count - 1)
        return String(decoding: name.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }

    static func errorText(_ code: Int32) -> String { String(cString: strerror(code)) }

    /// Unlike Foundation, it also reads a pipe. Nil after an error, or if there is more.
    static func contents(ofFile path: String, atMost limit: Int) -> [UInt8]? {
        guard let file = fopen(path, "re") else { return nil }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: limit + 1)
        let count = Int(fread(&bytes, 1, numericCast(limit + 1), file))
        return ferror(file) == 0 && count <= limit ? Array(bytes[..<count]) : nil
    }

    /// Why a file cannot be read; nil if its permissions allow it.
    static func readError(ofFile path: String) -> String? { access(path, R_OK) == 0 ? nil : errorText(errno) }

    /// Parses an IP address as the resolver would, which also accepts short forms such as 127.1.
    static func address(literal host: String) -> SocketAddress? {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        return inet_aton(host, &address.sin_addr) != 0
            ? SocketAddress(address) : try? SocketAddress(ipAddress: host, port: 0)
    }

    /// Looks up a name, which may block for many seconds. The result is empty if that fails.
    static func addresses(of host: String) -> [SocketAddress] {
        var hints = addrinfo()
        hints.ai_protocol = Int32(IPPROTO_TCP)
        var list: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, nil, &hints, &list) == 0, let list else { return [] }
        defer { freeaddrinfo(list) }
        return sequence(first: list) { $0.pointee.ai_next }.compactMap { entry in
            guard let address = UnsafeRawPointer(entry.pointee.ai_addr) else { return nil }
            switch entry.pointee.ai_family {
            case AF_INET: return SocketAddress(address.loadUnaligned(as: sockaddr_in.self), host: host)
            case AF_INET6: return SocketAddress(address.loadUnaligned(as: sockaddr_in6.self), host: host)
            default: return nil
            }
        }
    }
}
