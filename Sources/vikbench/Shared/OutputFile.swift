import FoundationEssentials
import Glibc

/// A file named by a flag. Created before the benchmark starts, so that a bad path does not waste a whole run.
struct OutputFile {
    private let flag: String
    private let path: String

    init(_ flag: String, path: String) throws {
        self.flag = flag
        self.path = path
        guard let file = fopen(path, "a") else {
            throw BenchmarkError("cannot write \(flag) \(path): \(String(cString: strerror(errno)))")
        }
        fclose(file)
    }

    func write(_ text: String) throws {
        do {
            try Data(text.utf8).write(to: URL(filePath: path))
        } catch {
            throw BenchmarkError("cannot write \(flag) \(path): \(error)")
        }
    }

    func write(json report: some Encodable) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        try write(String(decoding: encoder.encode(report), as: UTF8.self) + "\n")
    }
}
