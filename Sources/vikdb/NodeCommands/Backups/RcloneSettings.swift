/// How rclone is run for each kind of job.
///
/// Only rclone sees whether bytes move on its connections, so its own `--timeout` decides when a server has stalled.
struct RcloneSettings {
    /// Transfers up to this size are small jobs. A run of entries is never larger.
    private static let maxSmallBytes: Int = 32 << 20
    /// Ends an rclone that hangs without a connection that could time out, as on a dead mount.
    private static let smallJobLimit: Duration = .seconds(3_600)

    private static let common: [String: String] = [
        // Whole commands are repeated by their callers, which log the cause.
        "RCLONE_RETRIES": "1",
        "RCLONE_CONTIMEOUT": "10s",
        // It would read 16 MiB ahead of each transfer.
        "RCLONE_BUFFER_SIZE": "0",
        // From 1.63 on it would add a temporary name of its own, which no review would recognize.
        "RCLONE_INPLACE": "true",
        // B2 would only hide a deleted file, and keep its values for ever.
        "RCLONE_B2_HARD_DELETE": "true",
    ]

    /// Without these, each upload first tries to create the bucket, and fails with keys that may not.
    private static let existingBucket: [String: String] = [
        "RCLONE_S3_NO_CHECK_BUCKET": "true",
        "RCLONE_GCS_NO_CHECK_BUCKET": "true",
        "RCLONE_AZUREBLOB_NO_CHECK_CONTAINER": "true",
    ]

    /// How long a server may be silent.
    let silence: Duration

    /// A small job is cheap to repeat, so it times out soon and its caller learns why.
    private var shortTimeouts: [String: String] {
        ["RCLONE_TIMEOUT": "\(max(silence.components.seconds, 1))s", "RCLONE_LOW_LEVEL_RETRIES": "2"]
    }

    var forSmallJobs: RcloneProcess.Settings {
        Self.combine([Self.existingBucket, shortTimeouts], timeout: Self.smallJobLimit)
    }

    var forCreatingBucket: RcloneProcess.Settings { Self.combine([shortTimeouts], timeout: Self.smallJobLimit) }

    /// Cleaning up follows a failure, whose report it must not delay for long.
    var forCleaningUp: RcloneProcess.Settings {
        Self.combine([Self.existingBucket, shortTimeouts], timeout: .seconds(3))
    }

    /// A large transfer may take any time, and keeps rclone's own timeout and retries, so that one bad part or a server
    /// that computes a checksum does not waste it.
    func forTransfer(ofBytes size: Int) -> RcloneProcess.Settings {
        size <= Self.maxSmallBytes ? forSmallJobs : Self.combine([Self.existingBucket], timeout: nil)
    }

    private static func combine(_ groups: [[String: String]], timeout: Duration?) -> RcloneProcess.Settings {
        let variables = groups.reduce(common) { $0.merging($1) { _, later in later } }
        return RcloneProcess.Settings(variables: variables, timeout: timeout)
    }
}
