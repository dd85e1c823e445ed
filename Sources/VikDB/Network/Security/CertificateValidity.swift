import Glibc
import VikPlatform

/// The validity period of a certificate that connections rely on.
package struct CertificateValidity: Sendable, Equatable {
    /// The file that holds it.
    package enum Source: Sendable {
        /// The node's own certificate file.
        case own
        case authorities
    }

    package let source: Source
    /// Whether it is a CA certificate.
    package let isAuthority: Bool
    package let subject: String
    /// In seconds since 1970.
    package let validity: ClosedRange<Int>

    package init(source: Source, isAuthority: Bool, subject: String, validity: ClosedRange<Int>) {
        self.source = source
        self.isAuthority = isAuthority
        self.subject = subject
        self.validity = validity
    }

    init(_ certificate: ParsedCertificate, source: Source, isAuthority: Bool) {
        self.init(
            source: source, isAuthority: isAuthority, subject: certificate.subject ?? "",
            validity: certificate.validity)
    }

    /// Formats seconds since 1970 as a UTC date and time.
    package static func date(_ seconds: Int) -> String {
        WallClock.text(ofSecond: seconds, format: "%F %R UTC")
    }
}

extension [CertificateValidity] {
    /// The validity period of the node's own certificate, if it has one.
    package var own: ClosedRange<Int>? { first { !$0.isAuthority }?.validity }

    /// The earliest expiry of any CA; nil if there are none.
    package var firstAuthorityEnd: Int? { filter(\.isAuthority).map(\.validity.upperBound).min() }
}

/// Limits how often certificate expiry is logged: 30, 14, 7, 3, 2 and 1 days before expiry, and daily afterwards.
package struct ExpiryWarnings: Sendable {
    package enum Cause: Sendable, Equatable {
        case notYetValid
        case expiresSoon
        case expired
    }

    private static let secondsOfADay = 86_400
    private static let days = [1, 2, 3, 7, 14, 30]
    /// The urgency of the last warning for each certificate: days remaining, negative after expiry.
    private var loggedUrgencies: [String: Int] = [:]

    package init() {}

    /// Returns the warnings that are due now.
    package mutating func due(
        _ validities: [CertificateValidity], at now: Int
    ) -> [(end: CertificateValidity, cause: Cause, daysLeft: Int)] {
        var due: [(CertificateValidity, Cause, Int)] = []
        var urgencies: [String: Int] = [:]
        for end in validities {
            guard let (cause, urgency) = Self.judge(end.validity, at: now) else { continue }
            let name = "\(end.source) \(end.isAuthority ? end.subject : "")"
            // CAs may share a name.
            urgencies[name] = Swift.min(urgency, urgencies[name] ?? .max)
            guard urgency < loggedUrgencies[name] ?? .max else { continue }
            due.append((end, cause, Swift.max(0, (end.validity.upperBound - now) / Self.secondsOfADay)))
        }
        loggedUrgencies = urgencies
        return due
    }

    private static func judge(_ validity: ClosedRange<Int>, at now: Int) -> (Cause, urgency: Int)? {
        if now < validity.lowerBound { return (.notYetValid, .max - 1) }
        let left = validity.upperBound - now
        if left < 0 { return (.expired, left / secondsOfADay - 1) }
        return days.first { left < $0 * secondsOfADay }.map { (.expiresSoon, $0) }
    }
}
