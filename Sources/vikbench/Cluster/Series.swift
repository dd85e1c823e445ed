/// The measured runs for one client count.
struct Series: Sendable, Decodable {
    let clients: Int
    var runs: [RunFigures]

    var medians: RunFigures { RunFigures(mediansOf: runs) }
}
