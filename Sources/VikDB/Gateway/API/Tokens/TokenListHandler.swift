import NIOCore
import VikPlatform
import VikService
import VikWire

/// `GET /auth/tokens`.
struct TokenListHandler: RequestHandler {
    private typealias Page = Served<(tokens: [Token], next: String?)>

    /// What the members have reported so far.
    private struct Usage {
        var report: TokenUsageReport
        var remaining: [String]
        var unreachable: [String] = []
    }

    private static let maxLimit = PeerRequest.maxTokens

    private var first = ""
    private var limit = Self.maxLimit
    private var includesUsage = false

    init(query: Span<UInt8>) throws(HTTPFailure) {
        var names = QueryParameters(["from", "limit", "last_used"])
        while let parameter = try names.next(in: query) {
            switch parameter.name {
            case "from": first = try TokenBody.name(parameter.value.span)
            case "last_used": includesUsage = try parameter.flag()
            default:
                guard let number = Int(String(decoding: parameter.value, as: UTF8.self)), 1...Self.maxLimit ~= number
                else { throw .malformed("parameter \"limit\" is not a number from 1 to \(Self.maxLimit)") }
                limit = number
            }
        }
    }

    func serve(_ body: ByteBuffer, _ context: RequestContext) -> RequestStep {
        .read(.tokens(from: first, limit: limit), .linearizable) { page, context throws(HTTPFailure) in
            guard includesUsage else { return .respond(response(page, nil, context)) }
            let status = try context.require(.leaseIDs)
            let others = status.isReplicated ? status.members.filter { $0.id != status.memberID } : []
            let own = context.host.service.tokens.usage.report(on: page.value.tokens.map(\.id))
            return collect(Usage(report: own, remaining: others.map(\.nodeName)), for: page, context)
        }
    }

    /// Each node knows only the requests that it has received.
    private func collect(_ usage: Usage, for page: Page, _ context: RequestContext) -> RequestStep {
        guard let member = usage.remaining.first else { return .respond(response(page, usage, context)) }
        return .report(.tokenUse(page.value.tokens.map(\.id)), of: member) { outcome, context in
            var usage = usage
            usage.remaining.removeFirst()
            if case .report(let text) = outcome { usage.report.merge(text) } else { usage.unreachable.append(member) }
            return collect(usage, for: page, context)
        }
    }

    private func response(_ page: Page, _ usage: Usage?, _ context: RequestContext) -> Response {
        .withMode(context) { json in
            json.objects("tokens", page.value.tokens) { json, token in
                json.writeNameAndRights(of: token)
                json.field("created", token.id.createdAt)
                json.field("rotating", token.isRotating)
                guard let usage else { return }
                json.array("last_used", usage.report.lastUses(of: token)) { json, time in
                    if let time { json.element(time.seconds) } else { json.nullElement() }
                }
            }
            json.field("index", page.index)
            if let usage {
                json.field("tracked_since", usage.report.since.seconds)
                json.field("unreachable", strings: usage.unreachable)
            }
            guard let next = page.value.next else { return }
            let usageParameter = includesUsage ? "&last_used=true" : ""
            json.field("next_path", "/auth/tokens?from=\(next)&limit=\(limit)\(usageParameter)")
        }
    }
}
