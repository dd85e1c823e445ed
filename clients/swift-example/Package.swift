// swift-tools-version: 6.3
import PackageDescription

/// The git URL of VikDB. By default it is the checkout around this example.
let repository =
    Context.environment["VIKDB_REPOSITORY"] ?? "file://"
    + Context.packageDirectory.dropLast("/clients/swift-example".count)
let name = String(repository.split(separator: "/").last ?? "").replacing(".git", with: "")

let libraries: [Target.Dependency] = [
    .product(name: "VikClient", package: name),
    .product(name: "Configuration", package: "swift-configuration"),
    .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
]

let package = Package(
    name: "mailer",
    platforms: [.macOS(.v15)],
    dependencies: [
        .package(url: repository, branch: "main", traits: ["Services"]),
        .package(url: "https://github.com/apple/swift-configuration.git", from: "1.4.0"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle.git", from: "2.13.0"),
        .package(url: "https://github.com/hummingbird-project/hummingbird.git", from: "2.28.1"),
    ],
    targets: [
        .executableTarget(
            name: "mailer", dependencies: libraries + [.product(name: "Hummingbird", package: "hummingbird")]),
        .testTarget(
            name: "ServiceTests",
            dependencies: libraries + [.product(name: "ConfigurationTesting", package: "swift-configuration")]),
    ]
)
