import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

@Suite struct LongKeyTests {
    @Test(arguments: [10, 5_000]) func indexOfKeysWithALongCommonPrefixStaysSmall(valueBytes: Int) throws {
        let engine = try Engine.open { options in
            options.memtableMaxBytes = 16 << 20
            options.maxUnflushedLogBytes = 16 << 20
            options.blockBytes = 4 << 10
            options.indexCacheBytes = 128 << 20
        }
        var log = TestLog()
        let keys = (1_000..<1_500).map { [UInt8](repeating: 7, count: 4_000) + "\($0)".utf8 }
        for key in keys { try log.append(Command.put(key: key, value: [UInt8](repeating: 1, count: valueBytes))) }
        try log.bringUp(engine)
        try engine.flush()
        for key in keys { #expect(try engine.view().execute(.get(key: key)) != .value(nil)) }
        #expect(engine.statistics.openTables.bytes < keys.count * (4_000 + valueBytes) / 8)
    }
}
