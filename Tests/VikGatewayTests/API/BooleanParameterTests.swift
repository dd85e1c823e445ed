import Testing
import VikTestSupport

@Suite(.needsReleaseBuild, .ownThreads) struct BooleanParameterTests {
    @Test(arguments: ["True", "False"]) func capitalizedSpellingMeansTheSameAsLowercase(spelling: String) throws {
        try withNode { node in
            #expect(node.client().request("PUT", "/raw/a?forward=\(spelling)", "1")?.status == 200)
            let capitalized = node.client().request("GET", "/kv/range?keys_only=\(spelling)")
            let lowercase = node.client().request("GET", "/kv/range?keys_only=\(spelling.lowercased())")
            #expect(capitalized?.status == 200)
            #expect(capitalized?.text == lowercase?.text)
        }
    }

    @Test(arguments: ["forward=TRUE", "forward=1", "forward", "forward="]) func otherSpellingsAreRejected(query: String)
        throws
    {
        try withNode { node in #expect(node.client().request("PUT", "/raw/a?\(query)", "1")?.status == 400) }
    }
}
