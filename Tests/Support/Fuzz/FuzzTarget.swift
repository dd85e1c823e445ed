/// The properties of one family of parsers, which libFuzzer explores together.
package enum FuzzTarget: String, CaseIterable, Sendable {
    case frames
    case http
    case json
    case log
    case tables
    case backups
    case archives

    package func properties() throws -> [FuzzProperty] {
        switch self {
        case .frames: WireProperties.all
        case .http: RequestParsingProperties.all + GatewayProperties.all
        case .json: JSONProperties.all
        case .log: try StoreProperties.log()
        case .tables: try StoreProperties.tables()
        case .backups: try BackupProperties.all()
        case .archives: try ArchiveProperties.all()
        }
    }
}
