import NIOCore
import VikWire

/// The parts that JSON bodies share. They are written straight into the response buffer.
extension Response {
    static func lines(_ text: String, isGood: Bool = true) -> Response {
        var response = Response(isGood ? .ok : .serviceUnavailable, bodyCapacity: text.utf8.count)
        response.content = .text
        response.body.writeString(text)
        return response
    }

    static func document(_ document: Document) -> Response {
        var response = Response(.ok, bodyCapacity: document.bytes.count)
        response.content = .document(document)
        response.body.writeBytes(document.bytes)
        return response
    }

    static func failed(_ failure: HTTPFailure) -> Response {
        var response = Response(failure.status, bodyCapacity: 256, location: failure.location)
        response.allow = failure.allow
        response.retriesSoon = failure.retriesSoon
        response.write(#"{"success":false,"error":"#)
        response.writeQuoted(failure.message)
        response.write(#","code":"#)
        response.writeQuoted(failure.code.rawValue)
        response.writeHint(failure.hint)
        if let version = failure.version {
            response.write(#","version":"#)
            if version == 0 { response.write("null") } else { response.write(version) }
            response.version = version == 0 ? nil : version
        }
        if let lease = failure.lease {
            response.write(#","lease":"#)
            response.write(lease)
        }
        if let extent = failure.history {
            response.write(",")
            response.write(extent)
        }
        if !failure.candidates.isEmpty {
            let list = failure.candidates.map { "\($0)" }.joined(separator: ",")
            response.body.writeString(#","candidates":[\#(list)]"#)
        }
        if let outcome = failure.outcome {
            response.write(#","outcome":"#)
            response.writeQuoted(outcome.rawValue)
        }
        response.write("}")
        if failure.isReplay { response.markAsReplay() }
        return response
    }

    /// Marks the response as a replay of an earlier request's result. The body must be a complete JSON object.
    mutating func markAsReplay() {
        body.moveWriterIndex(to: body.writerIndex - 1)
        write(#","replayed":true}"#)
    }

    mutating func write(_ extent: HistoryExtent) {
        write(#""oldest":"#)
        write(extent.oldest)
        guard let time = extent.time else { return }
        write(#","oldest_time":"#)
        writeQuoted(WallClock.text(of: time))
    }

    mutating func writeHint(_ hint: String?) {
        guard let hint else { return }
        write(#","hint":"#)
        writeQuoted(hint)
    }

    mutating func write(_ text: StaticString) {
        body.writeText(atMost: text.utf8CodeUnitCount) { $0.write(text) }
    }

    mutating func write(_ label: StaticString, _ index: LogIndex) {
        body.writeText(atMost: label.utf8CodeUnitCount + TextWriter.maxDigits) { text in
            text.write(label)
            text.write(decimal: index.rawValue)
        }
    }

    mutating func write(_ number: some WireInteger<UInt64>) { write(number.rawValue) }

    mutating func write(_ number: UInt64) {
        body.writeDecimal(number)
    }

    mutating func writeQuoted(_ text: String?) {
        guard let text else { return write("null") }
        body.writeQuoted(text)
    }
}

/// JSON fields that describe a key, each with a leading comma.
extension ByteBuffer {
    mutating func writeMetadata(_ metadata: KeyMetadata) {
        writeStaticString(#","created":"#)
        writeDecimal(metadata.created.rawValue)
        writeStaticString(#","writes":"#)
        writeDecimal(metadata.writes)
        writeExpiration(metadata.expiration)
    }

    mutating func writeExpiration(_ expiration: Expiration?) {
        switch expiration {
        case .after(let milliseconds):
            writeStaticString(#","expires_in":"#)
            writeString(String(Seconds.roundedUp(milliseconds: milliseconds)))
        case .withLease(let etcdID):
            writeStaticString(#","lease":"#)
            writeString(String(LeaseID.from(etcdID: etcdID)))
        case .at: preconditionFailure("clients do not know the clock")
        case nil: break
        }
    }
}
