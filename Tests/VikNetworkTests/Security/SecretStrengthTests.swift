import Testing
import VikNetwork
import VikTestSupport
import VikWire

@Suite struct SecretStrengthTests {
    @Test(arguments: [
        "k3J9xQ2m", String(repeating: "a", count: 40), String(repeating: "hunter2", count: 6),
        "0123456789abcdefghijklmnopqrstuvwxyz", "correct-horse-battery-staple-for-shop",
        "qwertyuiopasdfghjklzxcvbnm1234567",
        "MyVeryLongPassword-For-Billing-2026!", "k3J9xQ2mVb7Lr0Zt Wc5Hn8Ye1UaP4sGd",
        "00000000-0000-0000-0000-000000000001",
    ])
    func whatPeopleTypeIsRejected(secret: String) {
        #expect(SecretStrength.weakness(of: Array(secret.utf8)) != nil)
    }

    @Test(arguments: ["0123456789abcdef", "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"])
    func generatedSecretsAreAccepted(alphabet: String) {
        var random = SplitMix64(seed: 1)
        for _ in 0..<2_000 {
            let secret = (0..<32).map { _ in alphabet.utf8.randomElement(using: &random)! }
            #expect(SecretStrength.weakness(of: secret) == nil, "\(String(decoding: secret, as: UTF8.self))")
        }
    }
}
