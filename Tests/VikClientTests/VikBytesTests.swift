import Testing
import VikClient

@Suite struct VikBytesTests {
    @Test func keysWithALongCommonPrefixHaveDifferentHashes() {
        let keys = (1_000..<2_000).map { VikBytes("\(String(repeating: "folder/", count: 30))\($0)".utf8) }
        #expect(Set(keys.map(\.hashValue)).count > 990)
    }
}
