import Testing

extension Tag {
    /// Marks a test that a stall of the machine can fail, because it checks how long something takes, or must act
    /// before a real deadline. `scripts/test/run-tests.py` runs it once more if it fails during a measured stall. Tag
    /// tests, not suites.
    @Tag package static var realTime: Self
}
