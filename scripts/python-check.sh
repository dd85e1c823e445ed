#!/usr/bin/env bash
# The former name of scripts/lint-scripts.sh.
exec "$(dirname "$0")/lint-scripts.sh"
