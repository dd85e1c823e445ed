import CVikLibFuzzer
import Foundation
import VikFuzzTestSupport

/// Runs libFuzzer on one ``FuzzTarget``. `scripts/test/fuzz.sh` builds and starts it.
///
/// libFuzzer ignores flags that begin with two hyphens, so those are this program's own. All other arguments are
/// libFuzzer's. An input's first byte chooses one of the target's properties, which gets the remaining bytes.
@main enum Fuzz {
    /// libFuzzer's callback is a C function, which cannot capture them.
    private static let properties: [FuzzProperty] = {
        guard let target = value(of: "--target=").flatMap(FuzzTarget.init(rawValue:)) else {
            let names: String = FuzzTarget.allCases.map(\.rawValue).joined(separator: ", ")
            fail("pass --target=NAME, with one of \(names)")
        }
        do {
            return try target.properties()
        } catch {
            fail("cannot read the samples: \(error)")
        }
    }()

    static func main() throws {
        if let folder = value(of: "--write-samples=") { return try writeSamples(to: URL(filePath: folder)) }
        // Otherwise the first input would get the credit for the code that reads the samples.
        _ = properties
        var count: Int32 = CommandLine.argc
        var arguments: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>? = CommandLine.unsafeArgv
        let status: Int32 = LLVMFuzzerRunDriver(&count, &arguments) { bytes, size in
            Fuzz.check(UnsafeBufferPointer(start: bytes, count: size))
            return 0
        }
        exit(status)
    }

    private static func check(_ input: UnsafeBufferPointer<UInt8>) {
        guard let selector = input.first else { return }
        let property: FuzzProperty = properties[Int(selector) % properties.count]
        do {
            try property.check(Array(input.dropFirst()))
        } catch is FuzzProperty.Rejection {
            return
        } catch {
            FileHandle.standardError.write(Data("\(property.name): \(error)\n".utf8))
            // libFuzzer saves the input when the process aborts.
            abort()
        }
    }

    private static func writeSamples(to folder: URL) throws {
        for (selector, property) in properties.enumerated() {
            for (number, sample) in property.samples.enumerated() {
                try Data([UInt8(selector)] + sample).write(to: folder.appending(path: "sample-\(selector)-\(number)"))
            }
        }
    }

    private static func value(of flag: String) -> String? {
        CommandLine.arguments.first { $0.hasPrefix(flag) }.map { String($0.dropFirst(flag.count)) }
    }

    private static func fail(_ message: String) -> Never {
        FileHandle.standardError.write(Data("VikFuzz: \(message)\n".utf8))
        exit(2)
    }
}
