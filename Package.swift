// swift-tools-version: 6.3
import Foundation
import PackageDescription

/// Set by `make`. Packages that depend on this one choose their own versions of the dependencies.
let isPinned = Context.environment["VIKDB_PINNED"] == "1"

// Another compiler's new warning must not break a user's build, even in a patch release. CI sets VIKDB_STRICT.
#if compiler(>=6.3.1) && !compiler(>=6.3.2)
    let warningsAreErrors = true
#else
    let warningsAreErrors = Context.environment["VIKDB_STRICT"] == "1"
#endif

let language: [SwiftSetting] = [.swiftLanguageMode(.v6), .enableUpcomingFeature("ExistentialAny")]
// A debug build attributes glibc's types to whichever C module a batch of files loads first, and would reject them.
let imports: [SwiftSetting] = [.enableUpcomingFeature("MemberImportVisibility", .when(configuration: .release))]
let warnings: [SwiftSetting] = warningsAreErrors ? [.treatAllWarnings(as: .error)] : []
/// Set by `make fuzz`. It instruments only this package's code, which is where the fuzzer should spend its time.
let isFuzzing = Context.environment["VIKDB_FUZZ"] == "1"
let sanitizers = "-sanitize=fuzzer,address"
let strict = language + imports + warnings + (isFuzzing ? [.unsafeFlags([sanitizers])] : [])

/// In a release build, the tests' own code gets no optimisation and no debug information, which saves minutes. What
/// they test is optimised. SwiftPM appends `-g`, so only a flag for the frontend turns debug information off. A
/// separate job for the module would expand the macros a second time.
let quickFlags = ["-Onone", "-Xfrontend", "-gnone", "-index-ignore-system-modules", "-no-emit-module-separately-wmo"]
let tests: [SwiftSetting] = strict + [.unsafeFlags(quickFlags, .when(configuration: .release))]

func github(_ repository: String, tested version: Version) -> Package.Dependency {
    let url = "https://github.com/\(repository).git"
    return isPinned ? .package(url: url, exact: version) : .package(url: url, from: version)
}

let nioCore: Target.Dependency = .product(name: "NIOCore", package: "swift-nio")
let nioPosix: Target.Dependency = .product(name: "NIOPosix", package: "swift-nio")
let nioEmbedded: Target.Dependency = .product(name: "NIOEmbedded", package: "swift-nio")
let nioTLS: Target.Dependency = .product(name: "NIOTLS", package: "swift-nio")
let nioSSL: Target.Dependency = .product(name: "NIOSSL", package: "swift-nio-ssl")
let nioHTTP1: Target.Dependency = .product(name: "NIOHTTP1", package: "swift-nio")
let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let deque: Target.Dependency = .product(name: "DequeModule", package: "swift-collections")
let heap: Target.Dependency = .product(name: "HeapModule", package: "swift-collections")
let atomics: Target.Dependency = .product(name: "Atomics", package: "swift-atomics")
let arguments: Target.Dependency = .product(name: "ArgumentParser", package: "swift-argument-parser")
let histogram: Target.Dependency = .product(name: "Histogram", package: "hdrhistogram-swift")
let services: [Target.Dependency] = [
    .product(name: "Configuration", package: "swift-configuration", condition: .when(traits: ["Services"])),
    .product(name: "ServiceLifecycle", package: "swift-service-lifecycle", condition: .when(traits: ["Services"])),
]

/// A folder of `Sources` as this checkout spells it. A case-insensitive disk, as on a Mac, merges `VikDB` and `vikdb`
/// under one of their names, so the folders inside those two must have different names.
func sources(_ name: String) -> String {
    let folders = (try? FileManager.default.contentsOfDirectory(atPath: Context.packageDirectory + "/Sources")) ?? []
    if folders.contains(name) { return "Sources/" + name }
    return "Sources/" + (folders.first { $0.lowercased() == name.lowercased() } ?? name)
}

/// A module of the node. It may import the layers that it is on, the other dependencies, VikWire and NIOCore.
func layer(_ folder: String, on lower: [String], with others: [Target.Dependency]) -> Target {
    let dependencies = lower.map { Target.Dependency.target(name: "Vik" + $0) } + others + ["VikWire", nioCore]
    return .target(
        name: "Vik" + folder, dependencies: dependencies, path: sources("VikDB") + "/" + folder, swiftSettings: strict)
}

/// The helpers that several test targets need for one layer.
func testSupport(_ folder: String, _ dependencies: [Target.Dependency]) -> Target {
    .target(
        name: "Vik\(folder)TestSupport", dependencies: dependencies + ["VikTestSupport", nioCore],
        path: "Tests/Support/" + folder, swiftSettings: strict)
}

func testTarget(_ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .testTarget(
        name: name, dependencies: dependencies + ["CVikTestDefaults", "VikTestSupport", nioCore], exclude: exclude,
        swiftSettings: tests)
}

let layers: [Target.Dependency] = [
    "VikPlatform", "VikStorage", "VikService", "VikNode", "VikStoreTools", "VikNetwork", "VikTransport", "VikGateway",
]

let package = Package(
    name: "VikDB",
    platforms: [.macOS(.v15), .iOS(.v18), .tvOS(.v18), .watchOS(.v11), .visionOS(.v2)],
    products: [
        .executable(name: "vikdb", targets: ["VikDBMain"]),
        .executable(name: "vikbench", targets: ["VikBench"]),
        .library(name: "VikClient", targets: ["VikClient"]),
    ],
    traits: [.trait(name: "Services", description: "VikClient for swift-configuration and swift-service-lifecycle.")],
    dependencies: [
        github("apple/swift-nio", tested: "2.101.2"),
        github("apple/swift-nio-ssl", tested: "2.37.6"),
        github("apple/swift-log", tested: "1.16.2"),
        github("apple/swift-collections", tested: "1.6.0"),
        github("apple/swift-atomics", tested: "1.3.0"),
        github("apple/swift-argument-parser", tested: "1.8.2"),
        github("HdrHistogram/hdrhistogram-swift", tested: "0.2.0"),
        github("apple/swift-configuration", tested: "1.4.0"),
        github("swift-server/swift-service-lifecycle", tested: "2.13.0"),
    ],
    targets: [
        .systemLibrary(name: "CVikZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
        .systemLibrary(name: "CVikDeflate", pkgConfig: "libdeflate", providers: [.apt(["libdeflate-dev"])]),
        .systemLibrary(name: "CVikOpenSSL", pkgConfig: "libcrypto", providers: [.apt(["libssl-dev"])]),
        .systemLibrary(name: "CVikLinux"),
        .target(name: "CVikDocuments"),
        .target(name: "VikText", dependencies: [nioCore], swiftSettings: isPinned ? strict : language),
        .target(name: "VikWire", dependencies: ["VikText", "CVikZlib", "CVikDeflate", nioCore], swiftSettings: strict),

        // The node, from the bottom up. docs/architecture.md says what each layer does.
        layer("Platform", on: [], with: ["CVikLinux", deque]),
        layer("Storage", on: ["Platform"], with: ["CVikLinux", atomics]),
        layer("Service", on: ["Platform"], with: []),
        layer("Node", on: ["Platform", "Storage", "Service"], with: [logging, deque, heap]),
        layer("StoreTools", on: ["Platform", "Storage", "Service", "Node"], with: []),
        layer("Network", on: ["Platform"], with: ["CVikOpenSSL", nioEmbedded, nioTLS, nioSSL, logging]),
        layer("Transport", on: ["Platform", "Network"], with: [nioPosix, logging]),
        layer(
            "Gateway", on: ["Platform", "Service", "Network"], with: ["CVikDocuments", nioPosix, nioHTTP1, logging]),
        .target(
            name: "VikDB", dependencies: layers + ["VikWire", nioCore, nioPosix, logging],
            path: sources("VikDB") + "/Server", swiftSettings: strict),

        .target(
            name: "VikClient", dependencies: ["VikText", nioCore, nioPosix, nioSSL, nioHTTP1, logging] + services,
            // In other packages it meets newer dependencies, which may deprecate or move what it uses.
            swiftSettings: language + (isPinned ? warnings : [])),
        .target(
            name: "VikCommandLine", dependencies: ["VikClient", "VikNetwork", nioCore, nioPosix, nioSSL, arguments],
            swiftSettings: strict),
        .target(
            name: "VikClientCommands",
            dependencies: [
                "CVikLinux", "VikCommandLine", "VikStorage", "VikTransport", nioCore, nioPosix, logging, arguments,
            ],
            path: sources("vikdb") + "/ClientCommands", swiftSettings: strict),
        .target(
            name: "VikNodeCommands",
            dependencies: ["VikClientCommands", "VikDB", nioCore, nioPosix, logging, arguments],
            path: sources("vikdb") + "/NodeCommands", swiftSettings: strict),
        .executableTarget(
            name: "VikDBMain", dependencies: ["VikNodeCommands"], path: sources("vikdb") + "/Program",
            swiftSettings: strict),
        .executableTarget(
            name: "VikBench",
            dependencies: [
                "VikCommandLine", "VikDB", nioCore, nioPosix, nioSSL, nioHTTP1, logging, arguments, histogram,
            ],
            path: "Sources/vikbench", swiftSettings: strict),

        .target(name: "CVikTestDefaults", path: "Tests/Support/Defaults", publicHeadersPath: "."),
        .target(
            name: "VikTestSupport", dependencies: ["CVikOpenSSL", "VikPlatform", nioCore, logging],
            path: "Tests/Support/General", swiftSettings: strict),
        testSupport("Storage", ["VikStorage", "VikNetwork"]),
        testSupport("Service", ["VikService"]),
        testSupport("Network", ["VikNetwork", nioPosix, nioSSL]),
        testSupport("Transport", ["VikTransport", nioPosix, logging]),
        testSupport("Fuzz", layers + ["VikClientCommands", "VikStorageTestSupport", nioEmbedded, logging]),
        .target(
            name: "VikSimulator",
            dependencies: ["VikDB", "VikStorageTestSupport", "VikServiceTestSupport", nioCore, nioEmbedded, logging]
                + layers,
            path: "Tests/Support/Simulator", swiftSettings: strict),
        .executableTarget(
            name: "VikSoak", dependencies: ["VikSimulator", arguments], path: "Tests/Tools/VikSoak",
            swiftSettings: strict),
        .executableTarget(
            name: "VikScenarioDriver", dependencies: ["VikClient"], path: "Tests/Tools/VikScenarioDriver",
            swiftSettings: strict),
        .executableTarget(name: "VikLint", path: "Tests/Tools/VikLint", swiftSettings: strict),

        testTarget("VikWireTests", ["VikWire", "CVikZlib"]),
        testTarget("VikPlatformTests", ["VikPlatform", "VikStorage"]),
        testTarget("VikStorageTests", ["VikStorageTestSupport"]),
        testTarget("RaftTests", ["VikNode"], exclude: ["Scripts"]),
        testTarget("VikNodeTests", ["VikNode", "VikStoreTools", "VikNetwork", "VikServiceTestSupport", logging]),
        testTarget("VikStoreToolsTests", ["VikStoreTools", "VikStorageTestSupport"]),
        testTarget("VikNetworkTests", ["VikNetworkTestSupport", nioPosix, nioSSL, logging]),
        testTarget("VikTransportTests", ["VikTransportTestSupport", "VikNetworkTestSupport", nioPosix, logging]),
        // Many of these send their requests to a whole node.
        testTarget(
            "VikGatewayTests",
            [
                "VikDB", "VikStorageTestSupport", "VikServiceTestSupport", "VikNetworkTestSupport",
                "VikTransportTestSupport", nioPosix, nioEmbedded, nioHTTP1, logging,
            ]),
        testTarget(
            "VikDBTests",
            ["VikDB", "VikServiceTestSupport", "VikNetworkTestSupport", "VikTransportTestSupport", nioPosix, logging]),
        testTarget("VikClientTests", ["VikClient", nioPosix, nioSSL, nioHTTP1, logging]),
        testTarget("VikCommandLineTests", ["VikCommandLine", "VikNetworkTestSupport"]),
        testTarget("VikClientCommandsTests", ["VikClientCommands"]),
        testTarget("VikNodeCommandsTests", ["VikNodeCommands"]),
        testTarget("VikBenchTests", ["VikBench", nioPosix]),
        testTarget("VikLintTests", ["VikLint"]),
        testTarget("FuzzTests", ["VikFuzzTestSupport"]),
        testTarget("SimulationTests", ["VikSimulator", logging]),
        testTarget(
            "ProcessTests", ["VikClient", nioPosix],
            exclude: ["failing-calls.c", "faulty-disk.py", "late-digest.c", "moved-clock.c", "slow-disk.c"]
                .map { "Support/\($0)" }),
    ]
)

if isFuzzing {
    package.targets += [
        .systemLibrary(name: "CVikLibFuzzer", path: "Tests/Support/LibFuzzer"),
        .executableTarget(
            name: "VikFuzz", dependencies: ["CVikLibFuzzer", "VikFuzzTestSupport"], path: "Tests/Tools/VikFuzz",
            swiftSettings: strict,
            // The default linker, gold, crashes on instrumented code.
            linkerSettings: [.unsafeFlags([sanitizers, "-use-ld=lld"])]),
    ]
}

// SwiftPM recompiles a target only if a direct dependency changes, but the layout of its types in memory also depends
// on the indirect ones. So those become direct. Each target is listed after its dependencies.
var namesBelow: [String: Set<String>] = [:]
for target in package.targets {
    let direct: [String] = target.dependencies.compactMap {
        switch $0 {
        case .byNameItem(let name, _), .targetItem(let name, _): name
        default: nil
        }
    }
    let indirect = Set(direct.flatMap { namesBelow[$0] ?? [] }).subtracting(direct)
    target.dependencies += indirect.sorted().map { .target(name: $0) }
    namesBelow[target.name] = indirect.union(direct)
}

// SwiftPM links all test targets into one program. `make suite` names those that it runs, and so builds no others.
if let chosen = Context.environment["VIKDB_TEST_TARGETS"]?.split(separator: " ").map(String.init) {
    package.targets.removeAll { $0.isTest && !chosen.contains($0.name) }
}
