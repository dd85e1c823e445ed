import Testing
import VikTestSupport

extension ProcessTests {
    /// How the scripts in `scripts/measure` compare systems.
    @Suite(.needs(.python3)) struct MeasurementTableTests {
        /// The rows of the table, if each side reports the given figures, one in each round.
        private func rows(ours: [Int], theirs: [Int]) throws -> [String] {
            let run = try CommandShell().run(
                """
                PYTHONPATH="\(Repository.root)/scripts/measure" python3 -B - <<'END'
                import rounds, table
                figures = {"ours": iter(\(ours)), "theirs": iter(\(theirs))}
                measure = lambda work, side: {"ms": next(figures[side])}
                table.print_results("", rounds.take_turns(\(ours.count), ["put"], list(figures), measure, lambda: None))
                END
                """)
            try #require(run.exit == .code(0), "\(run.errors)")
            return run.output.split(separator: "\n").suffix(2).map(String.init)
        }

        @Test func ratiosAreTakenWithinEachRound() throws {
            // The ratio of the medians would be 5.
            let rows = try rows(ours: [20, 300, 100], theirs: [10, 100, 20])
            #expect(rows[0] == "| put | ms | 100 (20 to 300) | 20 (10 to 100) | 3.00 (2.00 to 5.00) |")
            #expect(rows[1].hasPrefix("| | stolen CPU time, % | ") && rows[1].hasSuffix(") | |"))
        }

        @Test func rangeThatIncludesOneIsNoClearDifference() throws {
            let rows = try rows(ours: [9, 50, 60], theirs: [10, 10, 10])
            #expect(rows[0].hasSuffix("| no clear difference: 5.00 (0.90 to 6.00) |"))
        }
    }
}
