"""The servers that hold the drill's archives: MinIO, and `rclone serve`. They listen on 127.0.0.1 only."""
import contextlib
import glob
import json
import os
import secrets
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../scripts/measure"))
from cluster import ROOT, Cluster, free_port, wait_for  # noqa: E402, F401
from remotes import clean_environment, remote, s3_remote  # noqa: E402, F401

Keys = tuple[str, str]


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def server(command: list[str], environment: dict[str, str], port: int) -> Iterator[None]:
    with tempfile.TemporaryFile("w+") as log, subprocess.Popen(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
        try:
            wait_for(f"the start of {command[0]}", lambda: process.poll() is not None or is_listening(port), 60)
            if process.returncode is not None:
                log.seek(0)
                raise RuntimeError(f"{command[0]} did not start: {log.read()}")
            yield
        finally:
            process.kill()


@contextlib.contextmanager
def rclone_server(protocol: str, user: str, password: str) -> Iterator[int]:
    """Serves an empty directory, and yields the port."""
    with tempfile.TemporaryDirectory(prefix="vik-drill-") as directory:
        port = free_port()
        os.mkdir(f"{directory}/files")
        command = ["rclone", "serve", protocol, f"{directory}/files", "--addr", f"127.0.0.1:{port}",
                   "--user", user, "--pass", password]
        with server(command, clean_environment(directory), port):
            yield port


def installed(program: str) -> str:
    return shutil.which(program) or sys.exit(f"{program} is not in PATH; make archive-check installs it")


class Minio:
    """Administers a MinIO with `mc`, past any proxy."""

    def __init__(self, directory: str) -> None:
        self.port = free_port()
        self.root_keys = ("root", secrets.token_hex(16))
        self.directory = directory
        self.environment = clean_environment(directory) | {
            "MINIO_ROOT_USER": self.root_keys[0], "MINIO_ROOT_PASSWORD": self.root_keys[1],
            "MINIO_SITE_REGION": "us-east-1", "MINIO_UPDATE": "off", "MINIO_BROWSER": "off",
            "MINIO_CALLHOME_ENABLE": "off", "MC_UPDATE": "off",
            "MC_HOST_drill": f"http://{':'.join(self.root_keys)}@127.0.0.1:{self.port}"}

    @classmethod
    @contextlib.contextmanager
    def running(cls) -> Iterator["Minio"]:
        with tempfile.TemporaryDirectory(prefix="vik-drill-") as directory:
            minio = cls(directory)
            command = [installed("minio"), "server", f"{directory}/data", "--address", f"127.0.0.1:{minio.port}"]
            with server(command, minio.environment, minio.port):
                wait_for("MinIO's first answer", minio.is_ready, 60)
                yield minio

    def is_ready(self) -> bool:
        try:
            self.mc("ls", "drill")
            return True
        except RuntimeError:
            return False

    def mc(self, *arguments: str) -> list[dict]:
        command = [installed("mc"), "--json", "--config-dir", f"{self.directory}/mc", *arguments]
        result = subprocess.run(command, env=self.environment, capture_output=True, text=True, timeout=60)
        if result.returncode != 0:
            raise RuntimeError(f"mc {' '.join(arguments)}: {result.stdout}{result.stderr}")
        return [json.loads(line) for line in result.stdout.splitlines()]

    def create(self, bucket: str) -> None:
        self.mc("mb", f"drill/{bucket}")

    def keep_versions(self, bucket: str) -> None:
        self.mc("version", "enable", f"drill/{bucket}")

    def empty(self, bucket: str) -> None:
        self.mc("rm", "--recursive", "--force", f"drill/{bucket}")

    def names(self, bucket: str) -> list[str]:
        return [entry["key"] for entry in self.mc("ls", "--recursive", f"drill/{bucket}")]

    def version_names(self, bucket: str) -> list[str]:
        """Has a name once for each of its versions and delete markers."""
        return [entry["key"] for entry in self.mc("ls", "--recursive", "--versions", f"drill/{bucket}")]

    def unfinished_uploads(self) -> set[str]:
        """Looks at MinIO's disk, because its listing of uploads is complete only for a given object."""
        return set(glob.glob(f"{self.directory}/data/.minio.sys/multipart/*/*"))

    def restricted_keys(self, bucket: str, actions: list[str]) -> Keys:
        keys = (bucket, secrets.token_hex(16))
        resources = [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]
        statement = {"Effect": "Allow", "Action": actions, "Resource": resources}
        path = f"{self.directory}/{bucket}.json"
        with open(path, "w", encoding="ascii") as policy:
            json.dump({"Version": "2012-10-17", "Statement": [statement]}, policy)
        self.mc("admin", "user", "add", "drill", *keys)
        self.mc("admin", "policy", "create", "drill", bucket, path)
        self.mc("admin", "policy", "attach", "drill", bucket, "--user", keys[0])
        return keys
