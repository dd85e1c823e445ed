/// Where the leader's writes spent their time: one full-width bar per client count.
struct StageBars {
    let series: [Series]

    /// A narrower part has no room for its percentage.
    private static let leastShareWithText = 0.07

    func html() -> Markup {
        let bars = series.compactMap { series -> Markup? in
            let medians = series.medians
            guard let time = medians.leaderTime, time > 0 else { return nil }
            let parts = Stage.allCases.map { stage -> Markup in
                let share = medians.share(of: stage) ?? 0
                let percent = "\(decimal(share * 100, 0)) %"
                return """
                    <span class="\(stage.rawValue)" style="flex:\(Int(share * 10_000))" \
                    title="\(stage.rawValue): \(duration(share * time))">\
                    \(share < Self.leastShareWithText ? "" : percent)</span>
                    """
            }
            return """
                <p class="label">\(clientsText(series.clients)) <span>\(duration(time))</span></p>
                <div class="bar">\(parts)</div>

                """
        }
        guard !bars.isEmpty else { return "" }
        let legend = Stage.allCases.map { stage -> Markup in
            """
            <li><i class="\(stage.rawValue)"></i><b>\(stage.rawValue)</b> \(stage.meaning)</li>

            """
        }
        return "\(bars)<ul class=\"stages\">\(legend)</ul>"
    }
}

extension Stage {
    fileprivate var meaning: String {
        switch self {
        case .queue: "until it was proposed"
        case .log: "until it was on the leader’s disk"
        case .replicate: "until a majority had it"
        case .apply: "until it was applied"
        case .answer: "until the response was sent"
        }
    }
}
