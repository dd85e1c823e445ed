import Testing
import VikFuzzTestSupport
import VikTestSupport

/// Tries each property of the fuzz targets without libFuzzer, on a fixed set of inputs.
@Suite struct ParserFuzzTests {
    #if DEBUG
        private static let reduction = 20
    #else
        private static let reduction = 1
    #endif

    /// Otherwise a fuzzer would never get past a route's first check, and nothing would show it.
    @Test func everySampleRequestSucceeds() throws {
        let property = try #require(try FuzzTarget.http.properties().first { $0.name == "request sequence" })
        for sample in property.samples {
            #expect(throws: Never.self, "\(String(decoding: sample, as: UTF8.self))") { try property.check(sample) }
        }
    }

    @Test(arguments: FuzzTarget.allCases) func mutatedSamplesBreakNoProperty(target: FuzzTarget) throws {
        for property in try target.properties() {
            let runs = max(50, property.runs / Self.reduction)
            Fuzzer.run(property.samples, runs: runs, rejection: FuzzProperty.Rejection.self, property.name) {
                input, _ in
                try property.check(input)
            }
        }
    }
}
