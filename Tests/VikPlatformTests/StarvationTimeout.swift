import NIOCore

/// How long a test waits for another thread. These tests run at the lowest priority, so a busy machine gives their
/// threads about one percent of a core. The limit only keeps a broken test from hanging.
let starvationTimeout = TimeAmount.minutes(5)
