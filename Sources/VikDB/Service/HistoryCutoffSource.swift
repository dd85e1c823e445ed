import VikWire

/// How far clients have given up history, as of a node's newest applied entry. Cheap to read, and thread-safe.
///
/// This is the read-only part of the state machine's `HistoryCutoffRegistry`.
package protocol HistoryCutoffSource: AnyObject, Sendable {
    /// No route may serve an earlier state.
    var forgotten: LogIndex { get }
    /// No route under `/v3` may.
    var compacted: LogIndex { get }
}
