import VikWire

/// The parts of etcd's `WatchCreateRequest` that are not a key range.
package struct EtcdWatchOptions: Equatable, Sendable {
    /// The first revision to send; 0 for the next one.
    var startRevision: LogIndex = 0
    var id: Int64 = 0
    var reportsProgress = false
    var omitsPuts = false
    var omitsDeletes = false
    /// False for HTTP/1.0.
    var isChunked = true

    func wants(_ change: Change, at index: LogIndex) -> Bool {
        index >= startRevision && !(change.value == nil ? omitsDeletes : omitsPuts)
    }
}
