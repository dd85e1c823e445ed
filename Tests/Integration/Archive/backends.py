"""Archives on each kind of storage: a bucket, crypt over a bucket, SFTP, WebDAV and a directory."""
import collections
import os
import secrets
import subprocess
import time
import unittest

from drill import BucketDrill, Drill, is_backup_upload
from proxy import Proxy, Request
from servers import rclone_server, remote

USER = "drill"
PASSWORD = secrets.token_hex(16)


def obscured_password(environment: dict[str, str]) -> str:
    return subprocess.check_output(["rclone", "obscure", PASSWORD], env=environment, text=True).strip()


def check_retention_and_restart(drill: Drill) -> None:
    """Takes a backend through all that an archiver does: storing, listing, reading back, deleting and continuing."""
    drill.fill(1)
    archiver = drill.follow("-full-every", "2s", "-keep", "2s")

    def has_deleted() -> bool:
        drill.archive_writes(1)
        return " deleted " in archiver.log

    drill.wait_until("the deletion of expired files", has_deleted)
    drill.stop(archiver)
    successor = drill.follow()
    drill.archive_writes(2)
    drill.stop(successor)
    drill.assertEqual(archiver.warnings + successor.warnings, [])
    drill.assert_sound()


def operation(request: Request) -> str:
    """Tells listings from downloads, since providers charge for them as for uploads."""
    return "LIST" if request.method == "GET" and "prefix" in request.query else request.method


class BucketBackendTests(BucketDrill):
    def test_crypt_over_a_bucket_is_restorable_and_shows_no_names(self) -> None:
        self.environment |= remote(
            "secret", type="crypt", remote=f"s3:{self.bucket}", password=obscured_password(self.environment))
        self.archive = "rclone:secret:archive"
        check_retention_and_restart(self)
        self.assertEqual([name for name in self.minio.names(self.bucket) if "." in name], [])

    def test_a_missing_bucket_is_created(self) -> None:
        self.archive = f"rclone:s3:{self.bucket}-missing/archive"
        archiver = self.follow()
        self.archive_writes(2)
        self.stop(archiver)
        self.assert_sound()

    def test_a_file_is_stored_with_one_put_and_no_delete(self) -> None:
        self.follow()
        self.archive_writes(4)
        files_before = len(self.minio.names(self.bucket))
        self.proxy.requests.clear()
        self.archive_writes(5)
        counts = collections.Counter(map(operation, self.proxy.requests))
        files = len(self.minio.names(self.bucket)) - files_before
        shares = ", ".join(f"{name} {count / files:.1f}" for name, count in sorted(counts.items()))
        print(f"\nbucket requests per stored file: {counts.total() / files:.1f} ({shares})", flush=True)
        self.assertEqual((counts["PUT"], counts["DELETE"]), (files, 0))


class FileBackendTests(Drill):
    def use_server(self, **settings: str) -> None:
        credentials = {"user": USER, "pass": obscured_password(self.environment)}
        self.environment |= remote("server", **settings, **credentials)
        self.archive = "rclone:server:archive"

    def test_sftp_is_restorable(self) -> None:
        port = self.enterContext(rclone_server("sftp", USER, PASSWORD))
        self.use_server(type="sftp", host="127.0.0.1", port=str(port))
        check_retention_and_restart(self)

    def test_a_slow_steady_upload_to_webdav_may_outlast_the_timeout(self) -> None:
        timeout = 6
        port = self.enterContext(rclone_server("webdav", USER, PASSWORD))
        proxy = self.enterContext(Proxy(port))
        # A slow proxy would not do: the kernel takes the whole file at once, and rclone then sees only silence.
        self.environment["RCLONE_BWLIMIT"] = "48k"
        self.use_server(type="webdav", url=f"http://127.0.0.1:{proxy.server_port}")
        self.fill(1)
        start = time.monotonic()
        archiver = self.follow("-timeout", f"{timeout}s")
        self.wait_until("a report or a warning", lambda: self.reported() or archiver.warnings)
        self.assertEqual(archiver.warnings, [], archiver.log)
        self.assertGreater(time.monotonic() - start, 3 * timeout)
        self.stop(archiver)
        self.assertEqual(sum(map(is_backup_upload, proxy.requests)), 1)
        del self.environment["RCLONE_BWLIMIT"]
        self.assert_sound()

    def test_a_directory_that_vanishes_is_not_created_again(self) -> None:
        self.archive = f"{self.cluster.directory}/archive"
        unmounted = f"{self.cluster.directory}/unmounted"
        archiver = self.follow()
        self.archive_writes(2)
        os.rename(self.archive, unmounted)
        self.write()
        self.wait_until("a warning or a report", lambda: archiver.warnings or (self.reported() or 0) >= self.version)
        self.assertFalse(os.path.exists(self.archive), "the directory was created again")
        os.rename(unmounted, self.archive)
        self.wait_for_report()
        self.stop(archiver)
        self.assert_sound()


if __name__ == "__main__":
    # The requests to the node leave their connections to the garbage collector.
    unittest.main(warnings="ignore", verbosity=2)
