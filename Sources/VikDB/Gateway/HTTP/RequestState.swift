import NIOCore

/// What a connection knows about its request in progress. It is replaced as a whole when a request begins or ends, so
/// nothing of one request can affect the next.
struct RequestState {
    /// Where the parts of a streamed response come from.
    enum PartSource {
        case backup(UInt64)
        case feed
        /// What is left of a body that other connections may be sending too.
        case sharedBody(ByteBuffer)
    }

    /// The API of the request. It is known even if the request is rejected before it is routed.
    var dialect: Dialect = .native
    var isHTTP10: Bool = false
    /// Nil until the method and target are known to be valid.
    var request: ClientRequest?
    /// The request is a write whose header fields were rejected.
    var isRejectedWrite: Bool = false
    /// The request's origin, if that origin may read the response.
    var allowedOrigin: String?
    /// See ``RequestSource/mayShowDialog``.
    var mayShowDialog: Bool = false
    /// Whether the node is catching up to check the request's token while the body arrives.
    var isCheckingToken: Bool = false
    /// The body so far.
    var body: ByteBuffer?
    /// The memory that the target and the body take, or what was parsed from them. It is 0 once the request has gone
    /// on to anything but a read.
    var bytes: Int = 0
    /// Set for `/kv/multi`.
    var group: WriteGroup?
    /// Whether the body is complete, and waits for its turn to be parsed.
    var awaitsParsing: Bool = false
    var pieces = BodyPieces()
    /// Nil without `-slow-request`.
    var timer: RequestTimer?
    /// The source of the response being streamed. While it is set, no other response can be sent.
    var source: PartSource?
}

/// Counts the pieces in which a body arrives. Parsing one piece costs as much as parsing a contiguous kilobyte.
struct BodyPieces {
    private var count: Int = 0
    private var bytes: Int = 0

    var areTooSmall: Bool { count > GatewayOptions.maxSmallPieces + bytes / GatewayOptions.leastPieceBytes }

    mutating func add(bytes: Int) {
        count += 1
        self.bytes += bytes
    }

    /// The end of a read also ends a piece, regardless of the client's chunk sizes, so that piece does not count.
    mutating func noteEndOfRead() {
        if count > 0 { count -= 1 }
    }
}
