"""What the scenarios share: a node, a record of what was written to it, and the commands that read an archive."""
import base64
import json
import os
import secrets
import subprocess
import tempfile
import time
import unittest
import zlib
from collections.abc import Callable

from archiver import Archiver
from proxy import Proxy, Request
from servers import ROOT, Cluster, Keys, Minio, clean_environment, s3_remote

PROGRAM = os.path.abspath(os.environ.get("VIKDB", f"{ROOT}/vikdb"))
PATIENCE_SECONDS = float(os.environ.get("VIK_PATIENCE", 60))
MIB = 1 << 20


def checksums(lines: str) -> dict[str, int]:
    """Of the values in the JSON Lines of `export` or `scan`."""
    records = map(json.loads, lines.splitlines())
    return {base64.b64decode(record["key"]).decode(): zlib.crc32(base64.b64decode(record["value"]))
            for record in records}


def is_backup_upload(request: Request) -> bool:
    return request.method == "PUT" and ".vik" in request.path


class Drill(unittest.TestCase):
    """Each scenario has a node of its own, and sets `archive`."""

    archive: str

    def setUp(self) -> None:
        self.cluster = self.enterContext(Cluster(tempfile.gettempdir(), count=1, program=PROGRAM))
        self.node = self.cluster.wait_for_leader()
        self.cluster.wait_for("the start of the node", self.is_ready, PATIENCE_SECONDS)
        self.environment = clean_environment(self.cluster.directory)
        self.archivers: list[Archiver] = []
        self.written: dict[str, int] = {}
        self.version = 0

    # The node

    def is_ready(self) -> bool:
        """A standalone node reports its status before it has synced its vote and can take a write."""
        try:
            self.node.request("GET", "/readyz")
            return True
        except (OSError, ValueError):
            return False

    def write(self, size: int = 100) -> None:
        key = f"key{len(self.written)}"
        value = os.urandom(size)
        self.version = int(json.loads(self.node.request("PUT", f"/raw/{key}", value))["version"])
        self.written[key] = zlib.crc32(value)

    def fill(self, mebibytes: int) -> None:
        for _ in range(mebibytes):
            self.write(MIB)

    def reported(self) -> int | None:
        archive = json.loads(self.node.request("GET", "/cluster/archive"))["archive"]
        return archive["index"] if archive else None

    # The archiver

    def follow(self, *flags: str, endpoint: str | None = None) -> Archiver:
        command = [PROGRAM, "backup", "-follow", self.archive, "-interval", "1s",
                   "-endpoints", endpoint or self.cluster.urls, *flags]
        log_path = f"{self.cluster.directory}/archiver{len(self.archivers)}.log"
        archiver = self.enterContext(Archiver(command, self.environment, log_path))
        self.archivers.append(archiver)
        return archiver

    def wait_until(self, what: str, condition: Callable[[], object], seconds: float = PATIENCE_SECONDS) -> None:
        deadline = time.monotonic() + seconds
        while not condition():
            if time.monotonic() > deadline:
                self.fail(f"{what} did not happen in {seconds:.0f} s.\n{self.logs()}")
            time.sleep(0.05)

    def wait_for_report(self) -> None:
        self.wait_until(f"a report of version {self.version}", lambda: (self.reported() or 0) >= self.version)

    def archive_writes(self, count: int) -> None:
        """Waits for each write's report, so that no two share a file."""
        for _ in range(count):
            self.write()
            self.wait_for_report()

    def stop(self, archiver: Archiver) -> None:
        self.assertEqual(archiver.stop(), 0, archiver.log)

    def logs(self) -> str:
        return "".join(f"The log of an archiver:\n{archiver.log}" for archiver in self.archivers)

    # The archive

    def vikdb(self, *arguments: str) -> str:
        """Returns the output of a command that must succeed."""
        result = subprocess.run([PROGRAM, *arguments], env=self.environment, stdin=subprocess.DEVNULL,
                                capture_output=True, text=True, timeout=300)
        if result.returncode != 0:
            self.fail(f"vikdb {' '.join(arguments)} exited with {result.returncode}:\n"
                      f"{result.stdout[-1000:]}{result.stderr}{self.logs()}")
        return result.stdout

    def assert_export_has_every_write(self) -> None:
        self.assertEqual(checksums(self.vikdb("export", self.archive)), self.written)

    def assert_restore_has_every_write(self) -> None:
        restored = Cluster(self.cluster.directory, count=1, program=PROGRAM)
        directory = restored.nodes[0].directory
        self.vikdb("restore", self.archive, "-wal-path", f"{directory}/wal", "-sstable-dir", f"{directory}/sst")
        with restored:
            restored.wait_for_leader()
            scan = self.vikdb("scan", "-prefix", "key", "-output", "json", "-endpoints", restored.urls)
        self.assertEqual(checksums(scan), self.written)

    def assert_verifies(self) -> None:
        self.vikdb("backup", "-verify", self.archive)

    def assert_no_temporary_files(self) -> None:
        self.assertEqual(os.listdir(self.environment["TMPDIR"]), [])

    def assert_sound(self) -> None:
        self.assert_verifies()
        self.assert_export_has_every_write()
        self.assert_no_temporary_files()


class BucketDrill(Drill):
    """The archive is in a bucket of its own, behind a proxy."""

    minio: Minio

    @classmethod
    def setUpClass(cls) -> None:
        cls.minio = cls.enterClassContext(Minio.running())

    def setUp(self) -> None:
        super().setUp()
        self.bucket = f"drill-{secrets.token_hex(4)}"
        self.archive = f"rclone:s3:{self.bucket}/archive"
        self.minio.create(self.bucket)
        self.proxy = self.enterContext(Proxy(self.minio.port))
        self.use_keys(self.minio.root_keys)

    def use_keys(self, keys: Keys) -> None:
        self.environment |= s3_remote(self.proxy.server_port, *keys)
