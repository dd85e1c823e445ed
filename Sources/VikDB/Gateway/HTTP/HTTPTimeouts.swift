import NIOCore

extension HTTPExchange {
    /// Timeouts, in ticks of ``GatewayLoop``; see ``GatewayOptions``.
    package struct Timeouts: Equatable, Sendable {
        package var head: UInt64
        package var reservedHead: UInt64
        package var idle: UInt64
        package var body: UInt64
        package var answer: UInt64
        package var longAnswer: UInt64
        package var write: UInt64
        package var transfer: UInt64
        package var linger: UInt64
        package var farewell: UInt64
        package var rate: TransferRate

        package init(
            head: UInt64, reservedHead: UInt64, idle: UInt64, body: UInt64, answer: UInt64, longAnswer: UInt64,
            write: UInt64, transfer: UInt64, linger: UInt64, farewell: UInt64, rate: TransferRate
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
    }
}

extension HTTPExchange.Timeouts {
    /// - Parameter tick: the length of a tick.
    init(_ options: GatewayOptions, tick: TimeAmount) {
        /// The number of ticks after which `time` is certain to have elapsed.
        func ticks(_ time: TimeAmount) -> UInt64 {
            UInt64(max(0, time.nanoseconds) / tick.nanoseconds) + 2
        }
        self.init(
            head: ticks(options.headerTimeout), reservedHead: ticks(options.reservedHeadTimeout),
            idle: ticks(options.idleTimeout), body: ticks(options.bodyTimeout), answer: ticks(options.answerTimeout),
            longAnswer: ticks(options.longAnswerTimeout), write: ticks(options.writeTimeout),
            transfer: ticks(options.maxTransferTime), linger: ticks(options.lingerTimeout),
            farewell: ticks(options.farewellTimeout),
            rate: TransferRate(
                bytesPerTick: GatewayOptions.minTransferRate * Int(tick.nanoseconds / 1_000_000) / 1_000,
                maxPause: ticks(options.maxTransferPause)))
    }
}
