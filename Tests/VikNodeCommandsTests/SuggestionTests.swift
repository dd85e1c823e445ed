import Testing
import VikClientCommands
import VikNodeCommands

/// A misspelled command or flag gets a suggestion if there is a clear match.
@Suite struct SuggestionTests {
    private func rejection(of arguments: [String]) throws -> String {
        try #require(throws: Misuse.self) { try AllCommands.read(arguments, nil) }.sentence
    }

    @Test(arguments: [
        (["stauts"], "did you mean status?"), (["Get", "a"], "did you mean get?"),
        (["set", "a", "b"], "did you mean put?"), (["member"], "did you mean members?"),
        (["put", "a", "b", "-endpoint", "x"], "there is no flag -endpoint; did you mean -endpoints?"),
        (["-node-di", "node1"], "there is no flag -node-di; did you mean -node-id?"),
        (["run", "--port=9080"], "there is no flag -port; did you mean -addr?"),
        (["add", "node4", "-learnr"], "there is no flag -learnr; did you mean -learner?"),
    ])
    func misspelledCommandsAndFlagsGetASuggestion(_ arguments: [String], _ advice: String) throws {
        #expect(try rejection(of: arguments).contains(advice))
    }

    /// It is better to suggest nothing than to guess wildly.
    @Test(arguments: [["frobnicate"], ["get", "a", "-xyzzy"], ["put", "a", "-5"], ["scan", "-limit", "-5"]])
    func nothingIsSuggestedWithoutACloseMatch(_ arguments: [String]) throws {
        #expect(try !rejection(of: arguments).contains("did you mean"))
    }
}
