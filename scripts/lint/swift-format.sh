#!/usr/bin/env bash
# Runs `swift format`, with these arguments, on all Swift sources.
set -euo pipefail
cd "$(dirname "$0")/../.."

# With --parallel it opens all its files at once, and a login shell allows 1,024.
find Package.swift Sources Tests clients/swift-example -name '*.swift' -not -path '*/.*' -print0 |
    xargs -0 -n 500 "${SWIFT:-swift}" format "$@" --parallel
