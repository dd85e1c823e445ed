import NIOCore

/// Sent instead of a Hello by a node that may have missed a member's move. The connection closes after the reply.
package struct AddressRequest: Equatable, Sendable {
    /// Only a member of this cluster replies.
    package var clusterID: ClusterID

    package init(clusterID: ClusterID) {
        self.clusterID = clusterID
    }

    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeInteger(Hello.magic)
        buffer.writeRandomID(clusterID)
    }

    /// Decodes a frame of type `addressRequest`.
    package init(from frame: Frame) throws(WireError) {
        var body: ByteBuffer = frame.body
        guard let (magic, high, low) = body.readMultipleIntegers(as: (UInt64, UInt64, UInt64).self) else {
            throw .truncated("address request")
        }
        guard magic == Hello.magic else { throw .badMagic }
        clusterID = ClusterID(high: high, low: low)
    }
}

/// The members' addresses according to one log.
package struct AddressReply: Equatable, Sendable {
    package struct Place: Equatable, Sendable {
        package var member: MemberID
        package var address: String
        /// Where the member moves by an entry that is not known to be committed.
        package var next: String?

        package init(member: MemberID, address: String, next: String? = nil) {
            self.member = member
            self.address = address
            self.next = next
        }
    }

    package var clusterID: ClusterID
    /// The index of the newest configuration that is known to be committed.
    package var configurationIndex: LogIndex
    /// The log's last durable entry.
    package var lastIndex: LogIndex
    package var lastTerm: Term
    package var places: [Place]

    package init(
        clusterID: ClusterID, configurationIndex: LogIndex, lastIndex: LogIndex, lastTerm: Term, places: [Place]
    ) {
        self.clusterID = clusterID
        self.configurationIndex = configurationIndex
        self.lastIndex = lastIndex
        self.lastTerm = lastTerm
        self.places = places
    }

    package subscript(member: MemberID) -> Place? { places.first { $0.member == member } }

    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeRandomID(clusterID)
        buffer.writeMultipleIntegers(
            configurationIndex.rawValue, lastIndex.rawValue, lastTerm.rawValue, UInt8(places.count))
        for place in places {
            buffer.writeInteger(place.member.rawValue)
            buffer.writeWireString(place.address)
            buffer.writeWireString(place.next ?? "")
        }
    }

    /// Decodes a frame of type `addressReply`.
    package init(from frame: Frame) throws(WireError) {
        var body: ByteBuffer = frame.body
        guard let (high, low) = body.readMultipleIntegers(as: (UInt64, UInt64).self),
            let configurationIndex: LogIndex = body.readInteger(), let lastIndex: LogIndex = body.readInteger(),
            let lastTerm: Term = body.readInteger(), let count: UInt8 = body.readInteger()
        else { throw .truncated("address reply") }
        try checkIndex(configurationIndex)
        try checkPosition(lastIndex, lastTerm, in: WireLimits.maxTerm)
        try checkCount("members", UInt64(count), limit: UInt64(WireLimits.maxMembers))
        var places: [Place] = []
        for _ in 0..<count {
            guard let member: UInt64 = body.readInteger() else { throw .truncated("address reply") }
            let address: String = try body.readWireString("address", limit: WireLimits.maxAddressBytes)
            let next: String = try body.readWireString("address", limit: WireLimits.maxAddressBytes)
            _ = try HostPort.parse(address)
            if !next.isEmpty { _ = try HostPort.parse(next) }
            places.append(Place(member: MemberID(rawValue: member), address: address, next: next.isEmpty ? nil : next))
        }
        guard body.readableBytes == 0 else { throw .invalid("bytes after the end of an address reply") }
        self.init(
            clusterID: ClusterID(high: high, low: low), configurationIndex: configurationIndex, lastIndex: lastIndex,
            lastTerm: lastTerm, places: places)
    }
}
