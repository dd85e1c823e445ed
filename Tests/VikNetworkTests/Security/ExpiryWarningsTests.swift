import Testing
import VikNetwork
import VikTestSupport

/// When warnings about expiring certificates are logged.
@Suite struct ExpiryWarningsTests {
    private static let day = 86_400
    private static let start = 1_000 * day

    private static func end(after days: Int, isAuthority: Bool = false) -> CertificateValidity {
        CertificateValidity(
            source: isAuthority ? .authorities : .own, isAuthority: isAuthority, subject: "CN=a",
            validity: start...start + days * day)
    }

    /// The days of a year on which a warning is logged, with a check twice an hour.
    private static func days(_ validities: (_ day: Int) -> [CertificateValidity]) -> [(
        day: Int, cause: ExpiryWarnings.Cause
    )] {
        var warnings = ExpiryWarnings()
        let checksPerDay: Int = 48
        let interval: Int = Self.day / checksPerDay
        var logged: [(day: Int, cause: ExpiryWarnings.Cause)] = []
        for day in 0..<365 {
            let midnight: Int = start + day * Self.day
            for check in 0..<checksPerDay {
                let now: Int = midnight + check * interval + 1
                for warning in warnings.due(validities(day), at: now) {
                    logged.append((day: day, cause: warning.cause))
                }
            }
        }
        return logged
    }

    @Test func warningsBecomeMoreFrequentAsExpiryApproaches() {
        let words = Self.days { _ in [Self.end(after: 100)] }.prefix(9)
        #expect(words.map(\.day) == [70, 86, 93, 97, 98, 99, 100, 101, 102])
        let before = [ExpiryWarnings.Cause](repeating: .expiresSoon, count: 6)
        let after = [ExpiryWarnings.Cause](repeating: .expired, count: 3)
        let causes: [ExpiryWarnings.Cause] = words.map(\.cause)
        #expect(causes == before + after)
    }

    /// Files are also reloaded for other reasons.
    @Test func reloadingCertificatesDoesNotRepeatAWarning() {
        // A new two-day certificate is issued every day.
        let words = Self.days { day in
            let expiry: Int = Self.start + (day + 2) * Self.day
            return [
                CertificateValidity(
                    source: .own, isAuthority: false, subject: "CN=\(day)",
                    validity: Self.start...expiry)
            ]
        }
        #expect(words.map(\.day) == [0])
    }

    @Test func authorityExpiryIsTrackedApartFromTheNodesCertificate() {
        var warnings = ExpiryWarnings()
        let validities = [Self.end(after: 400), Self.end(after: 20, isAuthority: true)]
        let due = warnings.due(validities, at: Self.start)
        #expect(due.map(\.end) == [validities[1]] && due.map(\.daysLeft) == [20])
        #expect(validities.own?.upperBound == Self.start + 400 * Self.day)
        #expect(validities.firstAuthorityEnd == Self.start + 20 * Self.day)
    }

    /// A CA may be succeeded by another with the same name, and both may be trusted for a while.
    @Test func authoritiesWithTheSameNameGetSeparateWarnings() {
        let words = Self.days { _ in [Self.end(after: 10, isAuthority: true), Self.end(after: 20, isAuthority: true)] }
        #expect(words.prefix(4).map(\.day) == [0, 0, 3, 7])
    }

    @Test func certificateThatIsNotYetValidGetsOneWarning() {
        var warnings = ExpiryWarnings()
        let validities = [Self.end(after: 20)]
        #expect(warnings.due(validities, at: Self.start - 1).map(\.cause) == [.notYetValid])
        #expect(warnings.due(validities, at: Self.start - 1).isEmpty)
        #expect(warnings.due(validities, at: Self.start).map(\.cause) == [.expiresSoon])
    }

    /// Among certificates with the same name and key, the one that expires last counts.
    @Test func renewedAuthoritySupersedesTheExpiryOfItsPredecessor() throws {
        let former = CertificateAuthority(validDays: 20)
        let renewed = try #require(former.renewed())
        let own = former.sign(names: ["a"], validDays: 10)
        func firstEnd(_ authorities: [CertificateAuthority]) throws -> Int? {
            try PeerCredentials(
                certificate: own.certificate, key: own.key, authorities: authorities.flatMap(\.files.certificate),
                secrets: []
            ).validities.firstAuthorityEnd
        }
        #expect(try firstEnd([former]) == former.validity.upperBound)
        #expect(try firstEnd([former, renewed]) == renewed.validity.upperBound)
        #expect(try firstEnd([renewed, former, CertificateAuthority(validDays: 5)])! < former.validity.upperBound)
    }
}
