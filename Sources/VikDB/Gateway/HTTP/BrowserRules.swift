import VikWire

/// Decides which requests from web pages and proxies this node rejects.
///
/// Any page can make a browser send requests, even to nodes that only that browser can reach. The browser reports the
/// page's origin, and hides responses from the page unless the node shares them (CORS). Cross-origin pages may
/// therefore send read-only requests, but never operator requests.
///
/// Once loaded, a page can also point its own host name at this node (DNS rebinding). The browser then treats both as
/// one origin, but `Host` still contains that name. An IP address in `Host` cannot be rebound. Other clients may use
/// any name, such as an alias or a Kubernetes Service.
///
/// A proxy on this machine makes its clients look like callers on this machine.
package struct BrowserRules: Equatable, Sendable {
    /// What a request is for.
    package enum Purpose: CaseIterable, Sendable {
        /// A GET or HEAD that any client may send.
        case read
        /// Any other request that any client may send.
        case write
        /// An operator request at `-admin-addr`.
        case admin
        /// An operator request at `-addr`, from this machine.
        case localAdmin
    }

    /// Why a request is rejected.
    package enum Objection: String, Sendable {
        case forwarded = "a proxy forwarded this request, so its sender may be elsewhere: use the node's -admin-addr"
        case unknownHost = "unknown host name: use localhost or an IP address, or add the name to -allowed-hosts"
        case foreignPage = "a web page sent this request, and its origin is not in -allowed-origins"
        case adminPage = "a web page sent this request, and only operators may send it"
    }

    /// Names of this node, as ``HostPort/canonical`` spells them.
    private var names: Set<String> = ["localhost"]
    private let allowedOrigins: Set<String>
    /// Then a rebinding page gets no connection, because the certificate lacks its name.
    package var usesHTTPS: Bool = false

    /// - Parameters:
    ///   - allowedHosts: `-allowed-hosts`, names without a port.
    ///   - allowedOrigins: `-allowed-origins`, as browsers spell them.
    package init(allowedHosts: [String] = [], allowedOrigins: [String] = []) {
        self.allowedOrigins = Set(allowedOrigins)
        for host in allowedHosts { addHost(of: host) }
    }

    /// Adds the host of an address at which this node is reached.
    package mutating func addHost(of address: String) {
        if let address = HostPort(authority: address) { names.insert(address.canonical.host) }
    }

    /// Returns the reason to reject a request, if any.
    ///
    /// - Parameters:
    ///   - host: the `Host` field; empty if there is none, as HTTP/1.0 allows.
    ///   - needsToken: whether tokens are enforced. A rebinding page has none.
    package func objection(
        to source: RequestSource, at host: String, for purpose: Purpose, needsToken: @autoclosure () -> Bool = false
    ) -> Objection? {
        let isForOperators = purpose == .admin || purpose == .localAdmin
        if purpose == .localAdmin, source.isForwarded { return .forwarded }
        let mayBeRebound: Bool = source.mayBePlainHTTPPage && !usesHTTPS && !needsToken()
        if isForOperators || mayBeRebound, !isKnown(host) { return .unknownHost }
        guard purpose != .read, isFromOtherOrigin(source, at: host) else { return nil }
        if isForOperators { return .adminPage }
        return allowedOrigin(of: source) == nil ? .foreignPage : nil
    }

    /// The origin of the page that sent the request, if that origin may read responses.
    package func allowedOrigin(of source: RequestSource) -> String? {
        guard let origin = source.origin, allowedOrigins.contains(origin) else { return nil }
        return origin
    }

    private func isFromOtherOrigin(_ source: RequestSource, at host: String) -> Bool {
        guard let origin = source.origin else { return source.isCrossOrigin }
        // The scheme may differ, because a proxy may have terminated TLS.
        let isSame = origin.lowercased().hasSuffix("://" + host.lowercased()) && isKnown(host)
        return !isSame || source.isCrossOrigin
    }

    private func isKnown(_ host: String) -> Bool {
        if host.isEmpty { return true }
        guard let address = HostPort(authority: host) else { return false }
        // Browsers treat 0.0.0.0 as this machine, but do not mark requests to it as they do for 127.0.0.1.
        return address.isNumeric ? !address.isUnspecified : names.contains(address.canonical.host)
    }
}

/// What a request's headers reveal about its sender: a browser acting for a web page, or a proxy acting for a client.
package struct RequestSource: Equatable, Sendable {
    /// The page's scheme, host and port, from `Origin`. Browsers send it with every method except GET and HEAD, and
    /// with those too if the page wants to read the response. It is `null` if the browser withholds the origin.
    package var origin: String?
    /// `Sec-Fetch-Site` says that the page's origin differs from this node's.
    package var isCrossOrigin = false
    /// The request has a header that only browsers send. `Sec-Fetch-Mode` does not count, because Node.js sends it.
    package var isBrowser = false
    /// Over plain HTTP, another site's scripts and images have only this header. But Go also adds it at a redirect.
    var hasReferer: Bool = false
    /// The request is a browser's navigation or a page's script. Over plain HTTP they may have no other telling header.
    var isNavigationOrScript = false
    private var hasAcceptLanguage: Bool = false
    private var hasFetchMode: Bool = false
    package var isForwarded = false
    /// The browser asks whether the page may send a request (a CORS preflight).
    package var isPreflight = false

    package init() {}

    /// Whether a Basic challenge could open a dialog, after which the browser would send the token unasked.
    var mayShowDialog: Bool { isBrowser || hasReferer || isNavigationOrScript }

    /// Browsers always send `Accept-Language`, and send `Sec-Fetch-Mode` only to HTTPS and to localhost. A page can
    /// neither remove the first nor add the second. Node.js sends both.
    var mayBePlainHTTPPage: Bool { hasAcceptLanguage && !hasFetchMode }

    /// Records a header field if it is relevant to the sender.
    mutating func note(_ name: Span<UInt8>, _ value: Span<UInt8>) {
        switch name.count {
        case 3 where name.isEqualIgnoringCase("via"), 9 where name.isEqualIgnoringCase("forwarded"),
            9 where name.isEqualIgnoringCase("x-real-ip"),
            13... where name.extracting(..<12).isEqualIgnoringCase("x-forwarded-"):
            isForwarded = true
        case 6 where name.isEqualIgnoringCase("origin"):
            isBrowser = true
            // No browser sends two, so neither counts.
            origin = origin == nil ? String(copying: value) : "null"
        case 14 where name.isEqualIgnoringCase("sec-fetch-site"):
            isBrowser = true
            // "none" is the address bar.
            if !value.isEqual(to: "same-origin"), !value.isEqual(to: "none") { isCrossOrigin = true }
        case 14 where name.isEqualIgnoringCase("sec-fetch-mode"):
            hasFetchMode = true
        case 15 where name.isEqualIgnoringCase("accept-language"):
            hasAcceptLanguage = true
        case 7 where name.isEqualIgnoringCase("referer"):
            hasReferer = true
        case 16 where name.isEqualIgnoringCase("x-requested-with"),
            25 where name.isEqualIgnoringCase("upgrade-insecure-requests"):
            isNavigationOrScript = true
        case 29 where name.isEqualIgnoringCase("access-control-request-method"):
            isPreflight = true
        default:
            break
        }
    }
}
