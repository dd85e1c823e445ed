import Dispatch
import NIOCore
import NIOPosix
import Synchronization
import Testing
import VikTransport

/// Stub host names: each resolves to addresses, is unknown, or hangs until the test changes it.
package final class StubHosts: Sendable {
    package enum Answer {
        case addresses([String])
        case unknown
        case hangs
    }

    private struct Name {
        var answer = Answer.unknown
        var lookUps = 0
        var underWay = 0
        var mostUnderWay = 0
        /// For lookups that hang.
        let news = DispatchSemaphore(value: 0)
    }

    private let names = Mutex<[String: Name]>([:])

    package init(_ answers: [String: Answer]) {
        for (name, answer) in answers { set(name, answer) }
    }

    package func set(_ name: String, _ answer: Answer) {
        names.withLock { names in
            names[name, default: Name()].answer = answer
            for _ in 0..<names[name]!.underWay { names[name]!.news.signal() }
        }
    }

    /// Lets every lookup finish.
    package func release() {
        for name in names.withLock({ Array($0.keys) }) { set(name, .unknown) }
    }

    package func lookUps(of name: String) -> Int { names.withLock { $0[name]?.lookUps ?? 0 } }
    package func mostAtOnce(of name: String) -> Int { names.withLock { $0[name]?.mostUnderWay ?? 0 } }

    package var lookUp: HostLookUp {
        { [self] name throws(HostLookUpError) in
            // A lookup that hangs there would hang the test.
            guard MultiThreadedEventLoopGroup.currentEventLoop == nil else {
                Issue.record("\(name) is looked up on an event loop")
                throw HostLookUpError("looked up on an event loop")
            }
            names.withLock {
                $0[name, default: Name()].lookUps += 1
                $0[name]!.underWay += 1
                $0[name]!.mostUnderWay = max($0[name]!.mostUnderWay, $0[name]!.underWay)
            }
            defer { names.withLock { $0[name]!.underWay -= 1 } }
            while true {
                let (answer, news) = names.withLock { ($0[name]!.answer, $0[name]!.news) }
                switch answer {
                case .addresses(let texts): return texts.map { try! SocketAddress(ipAddress: $0, port: 0) }
                case .unknown: throw HostLookUpError("Name or service not known")
                case .hangs: news.wait()
                }
            }
        }
    }
}
