import VikPlatform
import VikWire

/// Reads the cluster's tokens.
extension EngineView {
    func tokenTable() throws(StorageError) -> TokenTable {
        guard let stored = try get(.system, ClusterRecord.tokenPolicy.key) else { return TokenTable() }
        guard let policy = TokenPolicy(stored.bytes) else { throw .damagedRecord("the token mode") }
        return TokenTable(policy, try tokens(from: "", limit: .max).tokens)
    }

    /// - Returns: up to `limit` tokens in the order of their names, and the name at which the next page begins.
    func tokens(from first: String, limit: Int) throws(StorageError) -> (tokens: [Token], next: String?) {
        var tokens: [Token] = []
        var cursor = cursor()
        try cursor.seek(.system, ClusterRecord.token(first).key)
        while cursor.isValid, cursor.key[0] == KeySpace.system.rawValue,
            case .token(let name)? = ClusterRecord(key: cursor.userKey)
        {
            guard tokens.count < limit else { return (tokens, name) }
            guard let token = Token(name: name, cursor.value) else { throw .damagedRecord("token \(name)") }
            tokens.append(token)
            try cursor.next()
        }
        return (tokens, nil)
    }
}
