import Foundation
import Testing
import VikTestSupport
import VikWire

/// Ranges with a separator, on a real node.
@Suite(.needsReleaseBuild, .ownThreads) struct FolderTests {
    /// Follows `next_path`, and returns the keys and subfolders of each page in order.
    private func pages(_ node: WatchedNode, _ query: String) throws -> [[[UInt8]]] {
        var pages = [[[UInt8]]]()
        var next = Optional("/kv/range?" + query)
        while let path = next {
            let json = try #require(node.client().request("GET", path)).json
            let keys = try #require(json["items"] as? [[String: Any]], "\(json)").compactMap { $0["key"] as? String }
            let all = try keys + #require(json["prefixes"] as? [String])
            let page = all.map { Array(Data(base64Encoded: $0)!) }.sorted { $0.lexicographicallyPrecedes($1) }
            pages.append(query.contains("desc") ? page.reversed() : page)
            next = json["next_path"] as? String
        }
        return pages
    }

    @Test(arguments: 1...3 as ClosedRange<UInt64>) func pagesListEachKeyOrSubfolderOnce(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        func bytes(_ count: ClosedRange<Int>) -> [UInt8] {
            (0..<Int.random(in: count, using: &random)).map { _ in [0, 0x2F, 0x61, 0xFF].randomElement(using: &random)!
            }
        }
        func escaped(_ bytes: [UInt8]) -> String { bytes.map { String(format: "%%%02X", $0) }.joined() }
        try withNode { node throws in
            var keys = Set((0..<150).map { _ in bytes(1...5) })
            let encoded = keys.map { Data($0).base64EncodedString() }
            try node.write("POST", "/kv/batch", #"{"keys":\#(encoded),"values":\#(encoded)}"#)
            try node.write("POST", "/maintenance/merge")
            for key in (0..<30).map({ _ in bytes(1...3) }) {
                keys.remove(key)
                try node.write("DELETE", "/raw/" + escaped(key))
            }
            for _ in 0..<60 {
                let prefix = bytes(0...2)
                let separator = bytes(1...2)
                let limit = Int.random(in: 1...9, using: &random)
                let names = keys.filter { $0.starts(with: prefix) }.map { key in
                    Array(key[..<(key[prefix.count...].firstRange(of: separator)?.upperBound ?? key.count)])
                }
                let expected = Set(names).sorted { $0.lexicographicallyPrecedes($1) }
                let query = "prefix=\(escaped(prefix))&separator=\(escaped(separator))"
                let ascending = try pages(node, query + "&limit=\(limit)")
                #expect(Array(ascending.joined()) == expected && ascending.allSatisfy { $0.count <= limit }, "\(query)")
                #expect(try Array(pages(node, query + "&limit=\(limit)&order=desc").joined()) == expected.reversed())
                let count = node.client().request("GET", "/kv/range?count_only=true&" + query)?.json["count"]
                #expect(count as? Int == expected.count)
            }
        }
    }

    @Test(arguments: ["separator=", "separator=" + String(repeating: "a", count: 17)])
    func separatorOfAnInvalidLengthIsRejected(query: String) throws {
        try withNode { node in #expect(node.client().request("GET", "/kv/range?" + query)?.status == 400) }
    }

    @Test func deleteDoesNotIgnoreASeparator() throws {
        try withNode { node throws in
            #expect(node.client().request("DELETE", "/kv/range?prefix=a&separator=/")?.status == 400)
        }
    }

    @Test func boundsCannotLeaveTheTokensPrefix() throws {
        try TokenNode.run { node throws in
            for key in ["a/x/1", "b/y/1"] { try node.send("PUT", "/raw/" + key, "", as: node.admin) }
            let token = try node.create("app", "read:a/")
            #expect(try node.status("GET", "/kv/range?separator=/", as: token) == 403)
            let page = try node.send("GET", "/kv/range?prefix=a/&separator=/&end=z", as: token)
            #expect(page.json["prefixes"] as? [String] == [base64("a/x/")])
        }
    }
}
