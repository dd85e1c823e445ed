import ArgumentParser

extension NameSpecification {
    /// Both `-name`, as the documentation writes flags, and `--name`.
    package static func both(_ name: String) -> NameSpecification {
        [.customLong(name, withSingleDash: true), .customLong(name)]
    }
}

extension ArgumentHelp {
    /// - Parameter value: The default, which the library only shows for types that it parses itself.
    package static func value(_ name: String, _ text: String, default value: String? = nil) -> ArgumentHelp {
        ArgumentHelp(value.map { "\(text) (default: \($0))" } ?? text, valueName: name)
    }

    /// The help of a flag that takes a time in `range`.
    package static func time(_ text: String, in range: ClosedRange<Duration>, default value: String? = nil)
        -> ArgumentHelp
    {
        let least = FlagValues.text(ofTime: range.lowerBound)
        let most = FlagValues.text(ofTime: range.upperBound)
        return .value("time", "\(text) From \(least) to \(most).", default: value)
    }
}

/// Flags whose help is derived from the range and the default that they really have.
extension Option where Value == Int {
    /// A flag that takes a size in bytes, with or without a unit.
    package init(wrappedValue: Int, size name: String, in range: ClosedRange<Int>, help: String) {
        let least = FlagValues.text(ofSize: range.lowerBound)
        let most = FlagValues.text(ofSize: range.upperBound)
        self.init(
            wrappedValue: wrappedValue, name: .both(name),
            help: .value("size", "\(help) From \(least) to \(most).", default: FlagValues.text(ofSize: wrappedValue)),
            transform: FlagValues.size(range))
    }

    /// A flag that takes a whole number.
    package init(wrappedValue: Int, number name: String, in range: ClosedRange<Int>, valueName: String, help: String) {
        let text = "\(help) From \(range.lowerBound) to \(range.upperBound)."
        self.init(
            wrappedValue: wrappedValue, name: .both(name), help: .value(valueName, text, default: "\(wrappedValue)"),
            transform: FlagValues.number(range))
    }
}
