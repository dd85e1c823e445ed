import Foundation
import NIOCore
import Testing
import VikClient
import VikClientCommands
import VikCommandLine
import VikNetwork
import VikTestSupport

/// `vikdb setup rotate` and the restarts of `apply`, with the real planner and installer on a model of the machines.
@Suite struct RotationTests {
    private struct Files: Equatable {
        var secret: [UInt8]
        var token: String?

        init(_ number: Int) {
            secret = Array((World.text("secret \(number)") + "\n").utf8)
            token = "root." + World.text("token \(number)")
        }

        func shared(_ predecessors: [String] = [], _ stage: RotationStage = .replace) -> SharedCredentials {
            SharedCredentials(
                clusterSecret: secret, rootToken: Array((token.map { $0 + "\n" } ?? "").utf8),
                predecessors: predecessors, stage: stage)
        }

        var fingerprints: CredentialFingerprints { shared().fingerprints }
    }

    private struct World {
        var inventory = World.inventory()
        var directory = Files(0)
        /// A node loads its files only some time after they were written.
        var disks = [Files(0), Files(0), Files(0)]
        var loaded = [Files(0), Files(0), Files(0)]
        var formerSecrets: [UInt8] = []
        var down: Int?
        var isOver = false
        private var generated = 100

        static func text(_ seed: String) -> String {
            Data(Array(seed.utf8).withUnsafeBytes { SHA256.digest(of: $0) }).base64EncodedString()
        }

        static func decode<Value: Decodable>(_ fields: [String: Any]) -> Value {
            ByteBuffer(bytes: try! JSONSerialization.data(withJSONObject: fields)).decoded()!
        }

        static func inventory(moving: [Int] = []) -> Inventory {
            let nodes: [[String: Any]] = (0..<3).map { number in
                let node: [String: Any] = [
                    "name": "\(number)", "hosts": ["h\(number)"], "api_port": 1, "replication_port": 2,
                    "state": "member", "replaces": [String](),
                ]
                return node.merging(moving.contains(number) ? ["former_address": "old\(number):2"] : [:]) { $1 }
            }
            return decode(["version": 1, "is_secured": true, "nodes": nodes, "cluster": ["id": "c", "version": 1]])
        }

        static func reports(down: Int?) -> [Result<NodeReport, VikError>] {
            let leader = down == 0 ? 1 : 0
            let members: [[String: Any]] = (0..<3).map {
                [
                    "member_id": "\($0)", "node_id": "\($0)", "address": "h\($0):2", "role": "voter",
                    "leads": $0 == leader, "outgoing": ["connected": $0 != down], "incoming": ["connected": $0 != down],
                ]
            }
            return (0..<3).map { number in
                let fields: [String: Any] = [
                    "replication": true, "node_id": "\(number)", "member_id": "\(number)", "members": members,
                    "peers": members, "cluster": "c", "commit_index": 9, "is_leader": number == leader,
                    "leader_id": "\(leader)",
                ]
                return number == down ? .failure(VikError(.unavailable, "down")) : .success(decode(fields))
            }
        }

        static let surveys = [nil, 0, 1, 2].map { reports(down: $0) }

        var planner: SetupPlanner {
            let results = Self.surveys[(down ?? -1) + 1]
            return SetupPlanner(inventory, ClusterSurvey(zip(inventory.current, results).map { ($0.target, $1) }))
        }

        var newNode: Files {
            let isCurrent = inventory.rotation?.secret == directory.fingerprints.clusterSecrets[0]
            var bundle = directory.shared([], isCurrent ? inventory.rotation!.stage : .accept)
            bundle.formerSecrets = formerSecrets
            var files = directory
            files.secret = bundle.secretsOfNewNode
            return files
        }

        var nextStep: SetupPlanner.RotationStep {
            let reported = (0..<3).filter { $0 != down }.map { ("\($0)", loaded[$0].fingerprints) }
            return planner.nextRotationStep(
                hasTokens: true, own: directory.fingerprints, reported: Dictionary(uniqueKeysWithValues: reported))
        }

        /// Makes one change, since the command can be interrupted after any. Returns false if it has to wait.
        mutating func step() -> Bool {
            generated += 1
            switch nextStep {
            case .wait, .stop, .confirmWipe: return false
            case .record(let next): inventory = next
            case .replaceClusterSecret:
                formerSecrets = newNode.secret
                directory.secret = Files(generated).secret
            case .replaceRootToken: directory.token = Files(generated).token
            case .install(let nodes, let stage, _):
                let number = Int(nodes[generated % nodes.count].name)!
                if disks[number] == loaded[number] { install(number, stage) } else { loaded[number] = disks[number] }
            case .finish(let next):
                inventory = next
                formerSecrets = []
                isOver = true
            }
            return true
        }

        private mutating func install(_ number: Int, _ stage: RotationStage) {
            let change = directory.shared(inventory.predecessors ?? [], stage)
                .change(ofSecret: disks[number].secret, rootToken: disks[number].token)
            #expect(change.conflicts.isEmpty)
            if let secret = change.clusterSecret { disks[number].secret = secret }
            if let token = change.rootToken {
                disks[number].token = token.isEmpty ? nil : String(decoding: token.dropLast(), as: UTF8.self)
            }
        }

        mutating func run(steps: Int = 100) {
            for _ in 0..<steps where !isOver {
                guard step() else { return }
                // Any node may be restarted, or load its files, at this moment.
                let states = (disks + loaded).map(\.fingerprints.clusterSecrets)
                #expect(states.allSatisfy { dialler in states.allSatisfy { $0.contains(dialler[0]) } })
            }
        }

        func expectRotated(from old: [Files]) {
            #expect(isOver)
            #expect((disks + loaded).allSatisfy { $0.fingerprints == directory.fingerprints })
            #expect(old.allSatisfy { $0.secret != directory.secret && $0.token != directory.token })
        }
    }

    @Test(arguments: [0, 1, 2])
    func noLinkFailsWhereverAMachineGoesDown(down: Int) {
        for steps in 0..<30 {
            var world = World()
            world.run(steps: steps)
            guard !world.isOver else { return }
            world.down = down
            world.run()
            #expect(!world.isOver, "after \(steps) steps")
            world.down = nil
            world.run()
            world.expectRotated(from: [Files(0)])
        }
        Issue.record("the rotation takes more steps than were tried")
    }

    @Test func theDirectoryMayBeEditedAtAnyPoint() {
        for steps in 0..<30 {
            var world = World()
            world.run(steps: steps)
            guard !world.isOver else { return }
            world.directory = Files(1)
            world.run()
            world.expectRotated(from: [Files(0)])
        }
    }

    @Test func aMachineMayBeReinstalledAtAnyPoint() {
        for steps in 0..<30 {
            var world = World()
            world.run(steps: steps)
            guard !world.isOver else { return }
            world.disks[1] = world.newNode
            world.loaded[1] = world.newNode
            world.run()
            world.expectRotated(from: [Files(0)])
        }
    }

    @Test func anOldCopyOfTheDirectoryBringsNoCredentialBack() {
        for steps in 0..<30 {
            var world = World()
            world.run(steps: steps)
            guard !world.isOver else { return }
            let copied = world.directory
            world.disks = [Files(1), Files(1), Files(1)]
            world.loaded = world.disks
            world.run()
            world.expectRotated(from: [Files(0), Files(1), copied])
        }
    }

    @Test func theLostAndRemovedMachinesOfAnOlderInventoryCount() {
        let node: [String: Any] = [
            "name": "0", "hosts": ["h"], "api_port": 1, "replication_port": 2, "state": "removed",
            "replaces": [String](), "is_lost": true,
        ]
        var inventory: Inventory = World.decode(["version": 1, "is_secured": true, "nodes": [node]])
        inventory.noteFormerMachines()
        #expect(inventory.hasLostMachines == true && inventory.isRotationDue == true)
    }

    @Test(arguments: [1, 3]) func noNodeIsRestartedWhileTheLeaderDoesNotRespond(silent: Int) {
        let inventory = World.inventory(moving: [2])
        let results = Array(repeating: World.surveys[1][0], count: silent) + World.surveys[0].dropFirst(silent)
        let planner = SetupPlanner(inventory, ClusterSurvey(zip(inventory.current, results).map { ($0.target, $1) }))
        #expect(throws: SetupObstacle.self) { try planner.nextRestart(after: nil, recentIndex: 9)?.get() }
    }

    @Test func aWithdrawnRootTokenIsWithdrawnEverywhere() {
        var world = World()
        world.directory.token = nil
        world.run()
        world.expectRotated(from: [Files(0)])
    }

    @Test func afterARecoveryTheOperatorIsAskedFirst() {
        var world = World()
        world.inventory.hasLostMachines = true
        #expect(world.nextStep == .confirmWipe)
    }

    @Test(arguments: RotationStage.allCases)
    func aBundleReplacesOnlyItsPredecessors(stage: RotationStage) {
        let named = Files(1).fingerprints
        let bundle = Files(2).shared(named.clusterSecrets + [named.rootToken!], stage)
        let stale = bundle.change(ofSecret: Files(3).secret, rootToken: Files(3).token)
        #expect(stale.conflicts == ["cluster secret", "root token"])
        #expect(stale.clusterSecret == nil && stale.rootToken == nil)
        let next = bundle.change(ofSecret: Files(1).secret, rootToken: Files(1).token)
        #expect(next.conflicts.isEmpty && next.clusterSecret != nil && next.rootToken != nil)
    }

    @Test(arguments: [[0], [0, 1], [0, 1, 2]], [nil, 0, 1, 2])
    func noRestartCostsTheMajority(moving: [Int], down: Int?) {
        var world = World()
        world.inventory = World.inventory(moving: moving)
        world.down = down
        let isDownDue = down.map { moving.count > 1 || moving.contains($0) }
        switch world.planner.nextRestart(after: nil, recentIndex: 9) {
        case .success(let node): #expect(down == nil || node.name == "\(down!)")
        case .failure: #expect(isDownDue == false)
        case nil: Issue.record("no node is restarted")
        }
    }
}
