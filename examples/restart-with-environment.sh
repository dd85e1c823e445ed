#!/bin/sh
# Turns each key env/NAME into the variable APP_NAME, and restarts a program, here `sleep`:
#
#     vikdb watch -state env/ -- ./restart-with-environment.sh
#
# With systemd, write an EnvironmentFile and run `systemctl restart` instead.
set -e

jq -r 'to_entries[] | (.key | ltrimstr("env/")) as $name
  | if $name | test("\\A[A-Z0-9_]+\\z") then "export APP_\($name)=\(.value | @sh)"
    else error("\(.key) does not name a variable") end' >app.env
if pkill -F app.pid -f '^sleep ' 2>/dev/null; then
  while pgrep -F app.pid -r D,R,S >/dev/null; do sleep 0.1; done
fi
# shellcheck disable=SC1091  # It was just written.
. ./app.env
sh -c 'echo "started with $APP_GREETING"; exec sleep 60' >>app.log 2>&1 &
echo $! >app.pid
