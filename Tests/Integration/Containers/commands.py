"""Stands in for `docker run` and `kubectl exec`, as the manual uses them. Its first argument is the program's name."""

import argparse
import json
import os
import sys
from pathlib import Path

from runtime import Image


def docker_run(arguments):
    parser = argparse.ArgumentParser()
    parser.add_argument("--rm", action="store_true")
    parser.add_argument("-u")
    parser.add_argument("-v", action="append", default=[])
    position = arguments.index("vikdb")
    options = parser.parse_args(arguments[:position])
    image = Image()
    mounts = dict(reversed(volume.split(":")) for volume in options.v)
    return image.isolate(image.as_user({}, options.u) + image.entrypoint + arguments[position + 1 :], mounts)


match sys.argv[1:]:
    case ["docker", "run", *arguments]:
        command = docker_run(arguments)
    case ["kubectl", "exec", pod, *arguments]:
        command = json.loads(Path(f"{pod}.exec").read_text()) + arguments[arguments.index("--") + 1 :]
    case ["kubectl", *_]:
        command = sys.argv[1:]
    case _:
        sys.exit(f"nothing stands in for {sys.argv[1:]}")
os.execvp(command[0], command)
