import Glibc
import Testing

/// A program that a test runs, and that a machine with only Swift may lack. The raw value is its file name.
///
/// `scripts/prerequisites.sh` has the package of each.
package enum OutsideProgram: String, Sendable {
    case curl, git, ip, jq, nft, nginx, node, openssl, pkill, prometheus, python3, rclone

    fileprivate var isInstalled: Bool {
        let path = getenv("PATH").map { String(cString: $0) } ?? ""
        return "\(path):/usr/sbin:/sbin".split(separator: ":").contains { access("\($0)/\(rawValue)", X_OK) == 0 }
    }
}

extension Trait where Self == ConditionTrait {
    /// Skips a suite or test if one of the programs is missing. `make suite` installs those that it finds in this call.
    package static func needs(_ programs: OutsideProgram...) -> Self {
        let missing = programs.filter { !$0.isInstalled }.map(\.rawValue)
        return .enabled(if: missing.isEmpty, "needs \(missing.joined(separator: ", ")), which `make suite` installs")
    }

    /// Skips a suite or test that is too slow in a debug build, unless `make suite` has asked for it by name.
    package static var needsReleaseBuild: Self {
        #if DEBUG
            .enabled(if: getenv("VIK_SUITE") != nil, "needs a release build: run `make test`, or `make suite NAME=…`")
        #else
            .enabled(if: true)
        #endif
    }
}
