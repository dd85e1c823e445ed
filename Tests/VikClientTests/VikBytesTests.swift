import Foundation
import Testing
import VikClient

@Suite struct VikBytesTests {
    @Test func keysWithALongCommonPrefixHaveDifferentHashes() {
        let keys = (1_000..<2_000).map { VikBytes("\(String(repeating: "folder/", count: 30))\($0)".utf8) }
        #expect(Set(keys.map(\.hashValue)).count > 990)
    }

    @Test func bytesStayTheSameWhenTheCallerReusesItsBuffer() {
        var buffer = [UInt8](repeating: 1, count: 100)
        buffer.withUnsafeMutableBytes { memory in
            let bytes = Data(bytesNoCopy: memory.baseAddress!, count: memory.count, deallocator: .none).vikBytes
            memory[0] = 2
            #expect(bytes.data[0] == 1)
        }
    }
}
