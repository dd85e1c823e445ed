import NIOCore

// Both sides of an encrypted connection prove that they know the cluster's secret before anything else is decoded.
// `proto-spec.md` defines what each proof is computed over.

/// Proves that the sender knows the cluster's secret.
package struct AuthenticationProof: Equatable, Sendable {
    /// The size of an HMAC-SHA256.
    package static let proofBytes = 32
    static let bodyBytes = proofBytes

    package var proof: [UInt8]

    package init(proof: [UInt8]) {
        precondition(proof.count == Self.proofBytes)
        self.proof = proof
    }

    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeBytes(proof)
    }

    package init(from frame: Frame) throws(WireError) {
        var body = frame.body
        guard let proof = body.readBytes(length: Self.proofBytes) else { throw .truncated("authentication proof") }
        self.init(proof: proof)
        guard body.readableBytes == 0 else { throw .invalid("bytes after the end of a proof") }
    }
}
