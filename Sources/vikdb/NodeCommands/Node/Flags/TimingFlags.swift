import ArgumentParser
import VikCommandLine
import VikPlatform
import VikWire

/// The timeouts of Raft and of requests.
struct TimingFlags: ParsableArguments {
    @Option(
        name: .both("heartbeat"),
        help: .value(
            "time",
            "Heartbeat interval. A multiple of 10ms; a bare number is in ms. From 10ms to 1m.", default: "50ms"),
        transform: FlagValues.nodeDuration(atMost: .seconds(60)))
    var heartbeat: NodeDuration = .milliseconds(50)

    @Option(
        name: .both("election-timeout"),
        help: .value(
            "time-time",
            "Election timeout range. A node waits a random time in this range for a leader before it starts "
                + "an election. Both bounds are multiples of 10ms. The lower is at least twice -heartbeat, and the "
                + "upper at most 10m. Bare numbers are in ms.",
            default: "300ms-600ms"),
        transform: FlagValues.nodeDurationRange)
    var electionTimeout: ClosedRange<NodeDuration> = .milliseconds(300) ... .milliseconds(600)

    @Option(
        name: .both("request-wait"),
        help: .value(
            "time",
            "How long a request waits for a majority. A multiple of 10ms; a bare number is in ms. From 10ms "
                + "to 10m.", default: "5s"),
        transform: FlagValues.nodeDuration(atMost: .seconds(600)))
    var requestWait: NodeDuration = .seconds(5)
}
