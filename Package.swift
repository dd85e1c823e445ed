// swift-tools-version: 6.2
import PackageDescription

let strict: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    // A debug build attributes glibc's types to whichever C module a batch of files loads first, and would reject them.
    .enableUpcomingFeature("MemberImportVisibility", .when(configuration: .release)),
    .treatAllWarnings(as: .error),
]

/// The tests' own code is built without optimisation, which takes minutes off a build; what they test is optimised.
let tests: [SwiftSetting] = strict + [.unsafeFlags(["-Onone"])]

let nioCore: Target.Dependency = .product(name: "NIOCore", package: "swift-nio")
let nioPosix: Target.Dependency = .product(name: "NIOPosix", package: "swift-nio")
let nioEmbedded: Target.Dependency = .product(name: "NIOEmbedded", package: "swift-nio")
let nioTLS: Target.Dependency = .product(name: "NIOTLS", package: "swift-nio")
let nioSSL: Target.Dependency = .product(name: "NIOSSL", package: "swift-nio-ssl")
let nioHTTP1: Target.Dependency = .product(name: "NIOHTTP1", package: "swift-nio")
let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let deque: Target.Dependency = .product(name: "DequeModule", package: "swift-collections")
let atomics: Target.Dependency = .product(name: "Atomics", package: "swift-atomics")
let arguments: Target.Dependency = .product(name: "ArgumentParser", package: "swift-argument-parser")
let histogram: Target.Dependency = .product(name: "Histogram", package: "hdrhistogram-swift")

let package = Package(
    name: "VikDB",
    products: [
        .executable(name: "vikdb", targets: ["VikDBMain"]),
        .executable(name: "vikbench", targets: ["VikBench"]),
        .library(name: "VikClient", targets: ["VikClient"]),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio.git", exact: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl.git", exact: "2.37.6"),
        .package(url: "https://github.com/apple/swift-log.git", exact: "1.16.2"),
        .package(url: "https://github.com/apple/swift-collections.git", exact: "1.6.0"),
        .package(url: "https://github.com/apple/swift-atomics.git", exact: "1.3.0"),
        .package(url: "https://github.com/apple/swift-argument-parser.git", exact: "1.8.2"),
        .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift.git", exact: "0.2.0"),
    ],
    targets: [
        .systemLibrary(name: "CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
        .systemLibrary(name: "CDeflate", pkgConfig: "libdeflate", providers: [.apt(["libdeflate-dev"])]),
        .systemLibrary(name: "COpenSSL", pkgConfig: "libcrypto", providers: [.apt(["libssl-dev"])]),
        .systemLibrary(name: "CLinux"),
        .target(name: "CDocuments", exclude: ["ui"]),
        .target(name: "VikWire", dependencies: ["CZlib", "CDeflate", nioCore], swiftSettings: strict),
        .target(
            name: "VikDB",
            dependencies: [
                "CDocuments", "CLinux", "COpenSSL", "VikWire", nioCore, nioPosix, nioTLS, nioSSL, nioHTTP1, logging,
                deque, atomics,
            ],
            swiftSettings: strict),
        .target(name: "VikClient", dependencies: [nioCore, nioPosix, nioSSL, nioHTTP1], swiftSettings: strict),
        .executableTarget(
            name: "VikDBMain", dependencies: ["VikClient", "VikDB", "VikWire", nioCore, nioPosix, logging, arguments],
            path: "Sources/vikdb", swiftSettings: strict),
        .executableTarget(
            name: "VikBench",
            dependencies: [
                "VikClient", "VikDB", "VikWire", nioCore, nioPosix, nioSSL, nioHTTP1, logging, arguments, histogram,
            ],
            path: "Sources/vikbench", swiftSettings: strict),
        .target(
            name: "VikTestSupport", dependencies: ["VikDB", "VikWire", nioCore, nioEmbedded, logging],
            path: "Tests/VikTestSupport", swiftSettings: strict),
        .executableTarget(
            name: "VikSoak", dependencies: ["VikTestSupport", arguments], path: "Tests/VikSoak", swiftSettings: strict),
        .executableTarget(name: "VikLint", path: "Tests/VikLint", swiftSettings: strict),
        .testTarget(
            name: "VikWireTests", dependencies: ["VikDB", "VikWire", "VikTestSupport", nioCore], swiftSettings: tests),
        .testTarget(
            name: "RaftTests", dependencies: ["VikDB", "VikWire", "VikTestSupport", nioCore], exclude: ["Scripts"],
            swiftSettings: tests),
        .testTarget(
            name: "StoreTests", dependencies: ["VikDB", "VikWire", "VikTestSupport", nioCore], swiftSettings: tests),
        .testTarget(
            name: "VikDBTests",
            dependencies: [
                "VikDB", "VikLint", "VikWire", "VikTestSupport", nioCore, nioPosix, nioEmbedded, nioSSL, nioHTTP1,
                logging,
            ],
            swiftSettings: tests),
        .testTarget(
            name: "VikClientTests", dependencies: ["VikClient", "VikTestSupport", nioCore, nioPosix, nioHTTP1],
            swiftSettings: tests),
        .testTarget(
            name: "SimulationTests",
            dependencies: ["VikDB", "VikWire", "VikTestSupport", nioCore, logging], swiftSettings: tests),
        .testTarget(
            name: "ProcessTests", dependencies: ["VikClient", "VikTestSupport", "VikWire", nioCore, nioPosix],
            exclude: ["Support/failing-calls.c", "Support/moved-clock.c", "Support/slow-disk.c"], swiftSettings: tests),
    ]
)
