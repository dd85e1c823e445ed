import NIOCore
import NIOHTTP1
import Testing
import VikClient

/// Every short sequence of attempts at a write, for every kind of write.
@Suite struct RequestCallTests {
    private enum Event: CaseIterable {
        case noConnection, failedRedirect, silence
        case success, conditionFailed, overloaded, tooLarge, noRoomForKey, unknownOutcome, unknownWithRetry
        case proxyTimeout, proxyDenial

        var mayHaveArrived: Bool { [.silence, .unknownOutcome, .unknownWithRetry, .proxyTimeout].contains(self) }

        var response: APIResponse? {
            func rejection(_ status: Int, _ code: String, _ outcome: String, retry: Bool = false) -> APIResponse {
                let body = #"{"success":false,"error":"no","code":"\#(code)","outcome":"\#(outcome)"}"#
                return APIResponse(
                    status: status, headers: retry ? ["Retry-After": "1"] : [:], body: ByteBuffer(string: body))
            }
            return switch self {
            case .noConnection, .failedRedirect, .silence: nil
            case .success: APIResponse(status: 200, headers: [:])
            case .conditionFailed: rejection(412, "precondition_failed", "not_applied")
            case .overloaded: rejection(429, "overloaded", "not_applied", retry: true)
            case .tooLarge: rejection(413, "too_large", "not_applied")
            case .noRoomForKey: rejection(429, "too_many_idempotency_keys", "not_applied", retry: true)
            case .unknownOutcome: rejection(503, "outcome_unknown", "unknown")
            case .unknownWithRetry: rejection(503, "timed_out", "unknown", retry: true)
            case .proxyTimeout: APIResponse(status: 504, headers: [:])
            case .proxyDenial: APIResponse(status: 403, headers: [:])
            }
        }
    }

    /// Plays the part of the router.
    private struct Run {
        var call: RequestCall
        var forwards: Bool
        var events: [Event] = []
        /// The idempotency keys of the attempts that may have been applied.
        var open: [String?] = []

        /// - Returns: whether another attempt follows.
        mutating func attempt(_ event: Event) -> Bool {
            events.append(event)
            do throws(VikError) {
                let outcome = try outcome(of: event)
                if let response = try call.accept(outcome, from: "node", isCutShort: false) {
                    // Only the log can say that a write has failed.
                    if event != .success, event != .conditionFailed { report(VikError(response, toWrite: true)) }
                    return false
                }
                _ = call.step(after: outcome, at: RequestCallTests.start)
                giveUp()
                return true
            } catch {
                report(error)
                return false
            }
        }

        private mutating func outcome(of event: Event) throws(VikError) -> RequestCall.Outcome {
            if event == .noConnection { return .failed("refused") }
            let transmission = try call.transmission(forwarded: forwards, at: RequestCallTests.start)
            let key = transmission.request.fields.first { $0.name == "Idempotency-Key" }?.value
            for earlier in open {
                let isHarmless = call.request.mayRepeat && call.request.path == "/lease"
                #expect(isHarmless || (key != nil && key == earlier), "\(events)")
            }
            if event.mayHaveArrived { open.append(key) }
            if event == .failedRedirect {
                forwards = true
                return .misdirected("refused")
            }
            guard let response = event.response else {
                try call.noteLoss(of: transmission, after: .seconds(1), "silent")
                return .failed("silent")
            }
            return call.outcome(of: response)
        }

        /// The deadline or a cancellation may end the call after any attempt.
        private func giveUp() {
            do throws(VikError) {
                report(try call.giveUp().map { VikError($0, toWrite: true) } ?? VikError(.unavailable, "no node"))
            } catch {
                report(error)
            }
        }

        private func report(_ error: VikError) {
            #expect((error.outcome == .unknown) == !open.isEmpty, "\(events)")
        }

        /// - Returns: the number of sequences.
        func explore(depth: Int) -> Int {
            Event.allCases.reduce(0) { count, event in
                var run = self
                let continues = run.attempt(event)
                return count + (continues && depth > 1 ? run.explore(depth: depth - 1) : 1)
            }
        }
    }

    private static let start = ContinuousClock.now

    @Test(arguments: ["/kv/a2V5", "/lease"], [false, true])
    func writeThatMayHaveArrivedIsNeverReportedAsNotAppliedOrRepeatedUnsafely(path: String, mayRepeat: Bool) {
        var sequences = 0
        for choice in 0..<16 {
            func isSet(_ bit: Int) -> Bool { choice & (1 << bit) != 0 }
            var request = APIRequest(.post, path)
            request.mayRepeat = mayRepeat
            request.isPatient = isSet(0)
            request.idempotencyKey = isSet(1) ? "caller's" : nil
            let call = RequestCall(
                request, spareKey: isSet(2) ? "spare" : nil, endpointCount: 3, first: 0,
                during: Self.start...Self.start + .seconds(10), isStrict: true, silence: .seconds(1),
                maxAttempt: .seconds(3))
            sequences += Run(call: call, forwards: isSet(3)).explore(depth: 3)
        }
        #expect(sequences > 1_000)
    }

    @Test func aWriteIsNotSentAgainOnceTheClusterMayForgetIt() throws {
        var call = RequestCall(
            APIRequest(.put, "/kv/YQ"), spareKey: "spare", endpointCount: 3, first: 0,
            during: Self.start...Self.start + .seconds(3_600), isStrict: true, silence: .seconds(1),
            maxAttempt: .seconds(3))
        let sent = Self.start + .seconds(1_000)
        call.beginAttempt(at: sent)
        try call.noteLoss(of: call.transmission(forwarded: false, at: sent), after: .seconds(1), "silent")
        _ = try call.transmission(forwarded: false, at: sent + .seconds(500))
        let error = #expect(throws: VikError.self) { try call.transmission(forwarded: false, at: sent + .seconds(590)) }
        #expect(error?.outcome == .unknown)
    }
}
