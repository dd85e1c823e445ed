import NIOCore
import VikService
import VikWire

/// `POST /v3/kv/compaction`. It limits only etcd's routes, so that a routine compactor does not erase everyone's undo.
struct EtcdCompactionHandler: RequestHandler {
    private(set) var subject: AuditRecord.Subject?

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        var revision: Int64 = 0
        try ProtoJSONReader.read(body) { reader throws(HTTPFailure) in
            try reader.object { name, reader throws(HTTPFailure) in
                if name == "revision" { revision = try reader.integer(name) } else { try reader.skip() }
            }
        }
        try context.require(.history)
        subject = .change("compact the revisions before \(revision)")
        guard revision >= 0 else { throw .etcdCompacted }
        let index = LogIndex(rawValue: UInt64(revision))
        return .read(.nothing, .linearizable) { read, context throws(HTTPFailure) in
            guard index <= read.index else { throw .etcdFutureRevision }
            // etcd rejects a revision that is compacted already. 0 means that nothing is.
            let compacted = context.host.service.cutoffs.compacted
            guard index > compacted || compacted == 0 else { throw .etcdCompacted }
            let write: Write = context.forwarding(.history(.compact(through: index)))
            return .write(write) { written, context throws(HTTPFailure) in
                .respond(try .etcd(at: written.version, context))
            }
        }
    }
}
