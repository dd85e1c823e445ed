extension CircleRules {
    /// This list may only shrink: remove a cycle once it is broken, and never add one.
    package static let vikDB = CircleRules(allowed: [
        AllowedCircle(
            "Gateway", "GatewayLoop HTTPConnection",
            because: "a connection asks the node through its loop, which returns the reply to it"),
        AllowedCircle(
            "Transport", "PeerLink PeerListener PeerTransport", because: "both report to their transport"),
    ])
}
