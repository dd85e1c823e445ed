import Glibc
import NIOCore
import VikNetwork
import VikPlatform
import VikWire

/// Why a replication connection ended.
package struct CloseReason: Error, Equatable {
    /// The same text for the same cause, so that repetitions are recognized.
    var cause: String
    /// Details that vary between occurrences.
    var detail = ""
    /// How the status classifies it.
    var fault: LinkFault = .closed

    static let closedByPeer = Self(cause: "closed by the peer")
    static let unanswered = Self(cause: "closed by the peer without an answer, its log says why", fault: .rejected)
    static let handshakeTimedOut = Self(cause: "the handshake took too long", fault: .timeout)
    package static let unacknowledged = Self(
        cause: "the peer's machine does not acknowledge what it is sent", fault: .timeout)
    static let queueFull = Self(cause: "the peer reads too slowly, its send queue is full")
    static let replaced = Self(cause: "replaced by a newer connection")
    static let notPeer = Self(cause: "no longer a peer")
    static let notNeeded = Self(cause: "no longer needed")
    static let stopped = Self(cause: "stopped")
    static let tooManyStrangers = Self(cause: "too many connections have not said hello")
    static let unknownToPeer = Self(
        cause: "it says that this node is no member of the cluster, or no longer", fault: .rejected)
    static let storeRejected = Self(
        cause: "it refuses this node's directories: others are on record for this member", fault: .rejected)
    static let otherStore = Self(cause: "it presented a different store from the one on record, which has dialled")
    static let answered = Self(cause: "its question is answered")

    static func failed(toConnect error: any Error) -> Self {
        let fault: LinkFault =
            switch (error as? IOError)?.errnoCode {
            case ECONNREFUSED: .refused
            case ECONNRESET: .closed
            // NIO's own timeout has no errno.
            case ETIMEDOUT, nil: .timeout
            default: .noRoute
            }
        return Self(cause: errorText(of: error), fault: fault)
    }

    static func violation(_ error: WireError) -> Self {
        Self(cause: violationCause, detail: error.description, fault: .rejected)
    }

    /// A name may lead to another machine than the one that a reply announces.
    func naming(host: String) -> Self {
        Self(cause: cause, detail: "its reply came from \(host)", fault: fault)
    }

    var isViolation: Bool { cause == Self.violationCause }

    /// The node rejects a well-formed message from the peer.
    static func rejected(_ reason: String) -> Self {
        Self(cause: rejectionCause, detail: reason, fault: .rejected)
    }

    var isRejection: Bool { cause == Self.rejectionCause }

    private static let violationCause = "broke the protocol"
    private static let rejectionCause = "the peer's message is refused"
}

/// The cluster's secret, and certificates.
extension CloseReason {
    static let onlyPeerEncrypts = Self(
        cause: "the peer encrypts using -cluster-secret-file or -peer-cert-file, and this node has neither",
        fault: .rejected)
    static let onlyThisNodeHasSecret = Self(
        cause: "this node uses -cluster-secret-file, the peer has none", fault: .secret)
    static let onlyPeerHasSecret = Self(cause: "the peer uses -cluster-secret-file, this node has none", fault: .secret)
    static let onlyThisNodeEncrypts = Self(
        cause: "this node uses -peer-cert-file, the peer does not encrypt", fault: .certificate)
    static let otherSecret = Self(
        cause: "the peer's -cluster-secret-file does not hold this node's secret", fault: .secret)
    static let closedAtEncryption = Self(
        cause: "closed by the peer when asked to encrypt, its log says why: packets may be lost, "
            + "or it may have no -cluster-secret-file or -peer-cert-file",
        fault: .rejected)
    static let closedAtProof = Self(
        cause:
            "closed by the peer after this node proved its secret: its -cluster-secret-file may hold another",
        fault: .secret)

    static let outdatedCredentials = Self(
        cause: "it relied on a secret or an authority that this node trusts no longer")

    static func otherName(_ host: String) -> Self {
        Self(cause: "the certificate of the peer does not name \(host)", fault: .certificate)
    }

    static func failed(toEncrypt error: SecureChannelError) -> Self {
        Self(cause: "the connection cannot be encrypted", detail: error.description, fault: .certificate)
    }
}

/// Name resolution.
extension CloseReason {
    static let lookUpTimedOut = Self(cause: "looking up its name takes too long", fault: .nameNotFound)

    static func failed(toLookUp reason: String) -> Self {
        Self(cause: "its name cannot be looked up: \(reason)", fault: .nameNotFound)
    }
}

extension CloseReason {
    var linkState: LinkState { .failed(fault, error: description) }
}

extension CloseReason: CustomStringConvertible {
    package var description: String {
        detail.isEmpty ? cause : "\(cause): \(detail)"
    }
}
