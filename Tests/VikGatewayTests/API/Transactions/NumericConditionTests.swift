import Testing
import VikTestSupport

@Suite(.ownThreads) struct NumericConditionTests {
    private func compare(_ node: WatchedNode, _ op: String, _ operand: String, then: String = "") throws -> HTTPAnswer {
        let condition = #"{"key":"YQ==","target":"number","op":"\#(op)","value":\#(operand)}"#
        return try #require(node.client().request("POST", "/kv/txn", #"{"if":[\#(condition)],"then":[\#(then)]}"#))
    }

    @Test(.needsReleaseBuild, arguments: ["", #"{"op":"put","key":"Yg==","value":""}"#])
    func countersCompareAsSignedNumbersAndAMissingKeyIsZero(operation: String) throws {
        try withNode { node throws in
            let cases: [(String?, String, String, Bool)] = [
                (nil, "==", "0", true), (nil, ">", "-1", true), ("9", ">", "49", false), ("50", ">", "49", true),
                ("-10", "<", "-9", true), ("007", "!=", "7", false), ("\(Int64.min)", "==", "\(Int64.min)", true),
            ]
            for (stored, op, operand, holds) in cases {
                if let stored { try node.put("a", stored) }
                #expect(try compare(node, op, operand, then: operation).json["succeeded"] as? Bool == holds)
            }
        }
    }

    @Test func valueThatIsNoNumberFailsTheWholeTransaction() throws {
        try withNode { node throws in
            try node.put("a", "9\n")
            #expect(try compare(node, "!=", "1").status == 409)
            #expect(try compare(node, "!=", "1", then: #"{"op":"delete","key":"YQ=="}"#).status == 409)
            #expect(node.client().request("GET", "/raw/a")?.status == 200)
        }
    }

    @Test func operandMustBeAWholeNumberOf64Bits() throws {
        try withNode { node throws in
            for operand in ["1.5", #""1""#, "9223372036854775808", "-9223372036854775809", "-", "true"] {
                #expect(try compare(node, "==", operand).status == 400, "\(operand)")
            }
        }
    }
}
