#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// A response to `GET /kv/range`.
struct RangeResponse: ResponseObject {
    var items: [EntryBody]?
    var prefixes: [Data]?
    var count: Int?
    var size: Int?
    var keySize: Int?
    var nextPath: String?

    mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
        switch name {
        case "items": items = try json.objects()
        case "prefixes": prefixes = try json.array { json throws(VikError) in try json.base64() }
        case "count": count = try json.number() as Int
        case "size": size = try json.number() as Int
        case "key_size": keySize = try json.number() as Int
        case "next_path": nextPath = try json.text()
        default: try json.skip()
        }
    }
}

extension EntryBody: ResponseObject {
    mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
        switch name {
        case "key": key = try json.base64()
        case "value": value = try json.base64()
        case "version": version = try json.number() as UInt64
        case "created": created = try json.number() as UInt64
        case "writes": writes = try json.number() as UInt64
        case "expires_in": expiresIn = try json.number() as UInt64
        case "lease": lease = try json.number() as UInt64
        case "number": number = try json.number() as Int64
        case "deleted": deleted = try json.number() as Int
        case "omitted": omitted = try json.boolean()
        default: try json.skip()
        }
    }
}
