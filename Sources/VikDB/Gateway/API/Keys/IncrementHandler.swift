import NIOCore
import VikWire

/// `POST /raw/:key?increment=N`.
struct IncrementHandler: RequestHandler {
    private let key: [UInt8]
    private let operation: Transaction.Operation

    init(key: [UInt8], query: Span<UInt8>) throws(HTTPFailure) {
        self.key = key
        var amount = Int64?.none
        var lifetime = LifetimeFields()
        var parameters = QueryParameters(["increment", "ttl", RequestTarget.forward])
        while let parameter = try parameters.next(in: query) {
            if parameter.name == "ttl" { try lifetime.note(parameter) }
            if parameter.name == "increment" { amount = try Self.amount(parameter.value, name: "\"increment\"") }
        }
        // This was the response to every POST before there were counters.
        guard let amount else {
            var failure = HTTPFailure.methodNotAllowed([.get, .head, .put, .delete])
            failure.message += ", or POST with the parameter \"increment\""
            throw failure
        }
        operation = .increment(key: key, by: amount, ttl: lifetime.ttl)
    }

    static func amount(_ digits: [UInt8], name: @autoclosure () -> String) throws(HTTPFailure) -> Int64 {
        guard let amount = Counter.number(digits) else {
            throw .malformed("\(name()) is not a whole number from \(Int64.min) to \(Int64.max)")
        }
        return amount
    }

    var subject: AuditRecord.Subject? { .key(key) }

    func rejection(_ limits: GatewayLimits) -> HTTPFailure? {
        key.count > limits.maxKeyBytes ? .tooLarge("the key is \(key.count) bytes", limits.key) : nil
    }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let transaction = Transaction(conditions: try context.preconditions.conditions(on: key), then: [operation])
        return .write(try context.prepare(.transaction(transaction))) { written, context throws(HTTPFailure) in
            let version = try context.preconditions.version(of: written)
            guard let number = try written.transaction().decision.numbers.first else { throw .unexpectedResult }
            var response = Response.success { json in
                json.field("number", number)
                json.field("version", version)
            }
            response.version = version
            return .respond(response)
        }
    }
}
