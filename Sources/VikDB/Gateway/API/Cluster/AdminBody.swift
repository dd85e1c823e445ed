import NIOCore
import VikWire

/// The bodies of requests that change the cluster itself.
package enum AdminBody {
    private static let memberShape = #"{"node_id": "…", "address": "host:port", "voter": true}"#

    /// Builds the request from a route and its body.
    ///
    /// - Throws: a 400 if the body is invalid for the route.
    package static func request(_ route: AdminRoute, _ body: ByteBuffer) throws(HTTPFailure) -> AdminRequest {
        switch route {
        case .setMember: try setMember(body.readableBytesUInt8Span)
        case .transferLeadership: .transferLeadership(to: try target(body.readableBytesUInt8Span))
        case .mergeTables: .mergeTables
        case .check: .check
        case .remove(let nodeName): .remove(nodeName: nodeName)
        case .promote(let nodeName): .promote(nodeName: nodeName)
        }
    }

    private enum Field: String, JSONField {
        case nodeID = "node_id"
        case address, voter
    }

    private static func setMember(_ bytes: Span<UInt8>) throws(HTTPFailure) -> AdminRequest {
        guard !bytes.isEmpty else { throw .malformed("the body is empty, expected \(memberShape)") }
        var reader = JSONReader()
        var fields = FieldSet<Field>()
        var nodeName = ""
        var address = ""
        var becomesVoter = true
        try reader.beginObject(bytes)
        while let field = try reader.nextField(&fields, in: bytes) {
            switch field {
            case .nodeID: nodeName = try text(&reader, bytes)
            case .address: address = try text(&reader, bytes)
            case .voter: becomesVoter = try reader.readBoolean(bytes)
            }
        }
        try reader.end(bytes)
        try fields.require([.nodeID, .address], shape: memberShape)
        try check(nodeName)
        guard let parsed = try? HostPort.parse(address) else {
            throw .malformed("\"address\" is not the host:port of a replication listener")
        }
        guard !parsed.isUnspecified else {
            throw .malformed(
                "\"address\" is \(parsed), which stands for all interfaces, expected the host:port that other nodes "
                    + "reach the member at")
        }
        address = parsed.description
        return .setMember(nodeName: nodeName, address: address, becomesVoter: becomesVoter)
    }

    private static func target(_ bytes: Span<UInt8>) throws(HTTPFailure) -> String? {
        guard !bytes.isEmpty else { return nil }
        var reader = JSONReader()
        var fields = FieldSet<Field>(allowing: [.nodeID])
        var nodeName: String?
        try reader.beginObject(bytes)
        while try reader.nextField(&fields, in: bytes) != nil {
            nodeName = try text(&reader, bytes)
        }
        try reader.end(bytes)
        if let nodeName { try check(nodeName) }
        return nodeName
    }

    private static func check(_ nodeName: String) throws(HTTPFailure) {
        guard (1...WireLimits.maxNodeNameBytes).contains(nodeName.utf8.count),
            nodeName.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7f })
        else {
            throw .malformed(
                "\"node_id\" is not a -node-id, expected 1 to \(WireLimits.maxNodeNameBytes) bytes without control "
                    + "characters")
        }
    }

    private static func text(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) -> String {
        let literal = try reader.readString(bytes)
        let text = try reader.withText(of: literal, in: bytes) { text throws(HTTPFailure) in
            text.withUnsafeBufferPointer { String(validating: $0, as: UTF8.self) }
        }
        guard let text else {
            throw JSONReader.failure("a string in the body is not UTF-8", at: literal.range.lowerBound, in: bytes)
        }
        return text
    }
}

/// A request to change the cluster or maintain this node, as identified by its method and path.
package enum AdminRoute: Equatable {
    case setMember
    case remove(nodeName: String)
    case promote(nodeName: String)
    case transferLeadership
    case check
    /// Affects only this node.
    case mergeTables
}
