import Dispatch
import Synchronization

extension Array where Element: Sendable {
    /// Like `map`, but on all cores. Blocks, so it is for commands rather than for a node, whose work runs on lanes.
    package func parallelMap<Output: Sendable>(_ transform: @Sendable (Element) -> Output) -> [Output] {
        let results = Mutex([Output?](repeating: nil, count: count))
        DispatchQueue.concurrentPerform(iterations: count) { position in
            let result = transform(self[position])
            results.withLock { $0[position] = result }
        }
        return results.withLock { $0.map { $0! } }
    }
}
