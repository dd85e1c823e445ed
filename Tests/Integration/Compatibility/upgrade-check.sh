#!/usr/bin/env bash
# Upgrades a cluster of an earlier commit to this build, node by node and under load, and back with -hold-level.
#
#     Tests/Integration/Compatibility/upgrade-check.sh [COMMIT]      default: the last release
set -euo pipefail
cd "$(dirname "$0")/../../.."

earlier=$(Tests/Integration/Compatibility/earlier-build.sh "$@")
scripts/build/swift-build.sh --build-tests
# shellcheck source=scripts/test/test-environment.sh
source scripts/test/test-environment.sh
VIK_OLD_VIKDB=$earlier/vikdb scripts/test/run-tests.py .build/release/VikDBPackageTests.xctest --only /UpgradeTests
