import Glibc

/// The command-line arguments as bytes, starting with the program name.
///
/// Swift looks for them next to the environment, and finds none with some preloaded libraries, such as libfaketime
/// (swiftlang/swift#76080). A node must not start without its flags, so in that case they are read from /proc.
package enum Arguments {
    package static let all = CommandLine.argc > 0 ? asSwiftHasThem : asTheKernelHasThem

    private static var asSwiftHasThem: [[UInt8]] {
        (0..<Int(CommandLine.argc)).compactMap { position in
            CommandLine.unsafeArgv[position].map { Array(UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
        }
    }

    private static var asTheKernelHasThem: [[UInt8]] {
        let descriptor = open("/proc/self/cmdline", O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return [] }
        defer { close(descriptor) }
        var bytes = [UInt8]()
        var part = [UInt8](repeating: 0, count: 4_096)
        while case let count = read(descriptor, &part, part.count), count > 0 { bytes += part[..<count] }
        // Each argument is NUL-terminated.
        return bytes.split(separator: 0, omittingEmptySubsequences: false).dropLast().map(Array.init)
    }
}
