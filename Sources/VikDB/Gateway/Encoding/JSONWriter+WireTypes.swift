import VikWire

extension JSONWriter {
    package mutating func field(_ name: StaticString, _ number: some WireInteger<UInt64>) {
        field(name, number.rawValue)
    }

    package mutating func field(_ name: StaticString, numbers: [some WireInteger<UInt64>]) {
        array(name, numbers) { json, number in json.element(number.rawValue) }
    }

    /// Writes a number of seconds, with up to three decimal places.
    package mutating func field(_ name: StaticString, seconds duration: ClusterDuration) {
        field(name, decimal: duration.secondsText)
    }
}
