import FoundationEssentials

/// Executables in the same directory as this one.
enum Siblings {
    static func path(of program: String) -> String {
        let own = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
        return (own?.split(separator: "/").dropLast().reduce(into: "") { $0 += "/\($1)" } ?? ".") + "/" + program
    }
}
