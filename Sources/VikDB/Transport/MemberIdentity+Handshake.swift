import VikWire

/// Builds this node's handshake messages.
extension MemberIdentity {
    package func hello(to peer: MemberID, on channel: PeerChannel, _ local: LocalHello) -> Hello {
        guard let address else { preconditionFailure("a single node has no peers") }
        var features: HelloFeatures = rootTokenFeatures.union(apiAddress.isSecure ? [.own, .https] : .own)
        if let last = local.lastPeerAddress, local.peerAddresses.first.map({ HostPort.areSame($0, last) }) == true {
            features.insert(.peerOnRecord)
        }
        let sender = Hello.Sender(
            member: id, store: store, nodeName: nodeName, address: address.description,
            apiAddress: apiAddress.authority)
        return Hello(
            minVersion: local.level.rawValue, maxVersion: local.highestLevel.rawValue, features: features.rawValue,
            channel: channel, from: sender, to: peer, clusterID: local.clusterID, state: local.state,
            recordedStore: local.recordedStore)
    }

    /// The reply to `hello`, without features that its sender does not understand.
    package func answer(to hello: Hello, _ local: LocalHello) -> Hello {
        var answer = self.hello(to: hello.member, on: hello.channel, local)
        // This node may be capped below a level that the other side knows the cluster has already reached.
        answer.maxVersion = max(answer.maxVersion, min(hello.minVersion, Hello.currentVersion))
        answer.features &= hello.features | HelloFeatures([.https, .rootToken, .missingRootToken]).rawValue
        if answer.understands(.logEnd), let end = local.logEnd {
            answer.logEnd = end
        } else {
            answer.features &= ~HelloFeatures.logEnd.rawValue
        }
        return answer
    }

    /// The reply to a dialler from another cluster, which reveals only that the clusters differ. The real cluster id is
    /// withheld, because anyone who knows it could pose as a former member. Only a predecessor gets it, and retires.
    package func rejection(to hello: Hello, _ local: LocalHello) -> Hello {
        let shownID = local.clusterID.succeeds(hello.clusterID) ? local.clusterID : ClusterID.random()
        let stranger = LocalHello(
            clusterID: shownID, state: .entries, level: local.level, highestLevel: local.highestLevel)
        var answer = self.answer(to: hello, stranger)
        answer.sender.store = StoreID.random()
        // A founder ignores the reply unless it comes from the member that it expects at this address.
        answer.sender.member = hello.peer
        return answer
    }
}
