import NIOCore
import VikPlatform

extension HTTPExchange {
    /// Timeouts; see ``GatewayOptions``.
    package struct Timeouts: Equatable, Sendable {
        package var head: GatewayDuration
        package var reservedHead: GatewayDuration
        package var idle: GatewayDuration
        package var body: GatewayDuration
        package var answer: GatewayDuration
        package var longAnswer: GatewayDuration
        package var write: GatewayDuration
        package var transfer: GatewayDuration
        package var linger: GatewayDuration
        package var farewell: GatewayDuration
        package var rate: TransferRate

        package init(
            head: GatewayDuration, reservedHead: GatewayDuration, idle: GatewayDuration, body: GatewayDuration,
            answer: GatewayDuration, longAnswer: GatewayDuration,
            write: GatewayDuration, transfer: GatewayDuration, linger: GatewayDuration, farewell: GatewayDuration,
            rate: TransferRate
        ) {
            self.head = head
            self.reservedHead = reservedHead
            self.idle = idle
            self.body = body
            self.answer = answer
            self.longAnswer = longAnswer
            self.write = write
            self.transfer = transfer
            self.linger = linger
            self.farewell = farewell
            self.rate = rate
        }

        /// The shortest timeout that can begin on an open connection before shutdown. `transfer` only limits
        /// extensions.
        var shortestWhileRunning: GatewayDuration {
            let ofInput = min(idle, body)
            let ofNode = min(answer, longAnswer)
            let ofOutput = min(write, linger, rate.maxPause)
            return min(ofInput, ofNode, ofOutput)
        }
    }
}

extension HTTPExchange.Timeouts {
    init(_ options: GatewayOptions) {
        /// The ticks after which `time` is certain to have elapsed: one more for rounding, and one because the current
        /// tick may be nearly over.
        func ticks(_ time: TimeAmount) -> GatewayDuration {
            .milliseconds(Int(max(0, time.nanoseconds) / 1_000_000)) + .ticks(2)
        }
        self.init(
            head: ticks(options.headerTimeout), reservedHead: ticks(options.reservedHeadTimeout),
            idle: ticks(options.idleTimeout), body: ticks(options.bodyTimeout), answer: ticks(options.answerTimeout),
            longAnswer: ticks(options.longAnswerTimeout), write: ticks(options.writeTimeout),
            transfer: ticks(options.maxTransferTime), linger: ticks(options.lingerTimeout),
            farewell: ticks(options.farewellTimeout),
            rate: TransferRate(
                bytesPerTick: GatewayOptions.minTransferRate * GatewayClock.tickMilliseconds / 1_000,
                maxPause: ticks(options.maxTransferPause)))
    }
}
