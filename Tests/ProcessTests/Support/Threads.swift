import Foundation
import Synchronization
import VikTestSupport

/// A flag that one thread sets and others poll.
final class StopFlag: Sendable {
    private let isRaised = Mutex(false)

    var isSet: Bool { isRaised.withLock { $0 } }

    func raise() {
        isRaised.withLock { $0 = true }
    }
}

/// Threads that run alongside the test's own thread. They block, so they are not tasks.
final class Workers: Sendable {
    private let left: Mutex<Int>

    init(_ count: Int, _ body: @escaping @Sendable (Int) -> Void) {
        left = Mutex(count)
        for number in 0..<count {
            Thread.detachNewThread { [self] in
                body(number)
                left.withLock { $0 -= 1 }
            }
        }
    }

    func wait(within seconds: Double = hangTimeout) throws {
        _ = try poll(within: seconds, for: "the end of the load") { left.withLock { $0 == 0 } ? true : nil }
    }
}
