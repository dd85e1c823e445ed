"""Full backups that are cut short by a signal, a broken stream or a silent server."""
import unittest

from archiver import Archiver
from drill import BucketDrill, is_backup_upload
from proxy import Effect, Proxy, Request

# Half of a backup of this size is more than rclone keeps in memory before it starts an upload.
BACKUP_MEBIBYTES = 12


def is_backup_request(request: Request) -> bool:
    return request.path == "/cluster/backup"


def is_second_part(request: Request) -> bool:
    return request.query.get("partNumber") == ["2"]


class InterruptionTests(BucketDrill):
    def setUp(self) -> None:
        super().setUp()
        self.node_proxy = self.enterContext(Proxy(self.node.api))
        self.endpoint = f"http://127.0.0.1:{self.node_proxy.server_port}"

    def wait_for_orphans(self, archiver: Archiver) -> None:
        self.wait_until("the end of every rclone", lambda: not archiver.processes())

    def assert_only_complete_files(self) -> None:
        """`-verify` reads every file with a final name, and a bucket needs no other names."""
        self.assert_sound()
        names = self.minio.names(self.bucket)
        self.assertEqual([name for name in names if not name.endswith((".vik", ".entries", ".keep"))], [])

    def assert_a_restart_leaves_only_complete_files(self) -> None:
        archiver = self.follow()
        self.archive_writes(1)
        self.stop(archiver)
        self.assert_only_complete_files()

    def test_sigkill_while_a_backup_arrives_leaves_no_incomplete_file(self) -> None:
        self.fill(BACKUP_MEBIBYTES)
        stall = self.node_proxy.inject(Effect.STALL, is_backup_request)
        archiver = self.follow(endpoint=self.endpoint)
        self.wait_until("half of a backup", stall.struck.is_set)
        archiver.kill()
        self.wait_for_orphans(archiver)
        self.assert_a_restart_leaves_only_complete_files()

    def test_sigkill_while_a_backup_is_uploaded_leaves_no_incomplete_file(self) -> None:
        self.fill(BACKUP_MEBIBYTES)
        self.environment["RCLONE_S3_UPLOAD_CUTOFF"] = "5M"
        delay = self.proxy.inject(Effect.DELAY, is_backup_upload)
        archiver = self.follow()
        self.wait_until("an upload", delay.struck.is_set)
        archiver.kill()
        delay.lift()
        self.wait_for_orphans(archiver)
        self.assert_a_restart_leaves_only_complete_files()

    def test_a_backup_stream_that_breaks_leaves_no_incomplete_file(self) -> None:
        self.fill(BACKUP_MEBIBYTES)
        uploads = self.minio.unfinished_uploads()
        drop = self.node_proxy.inject(Effect.DROP, is_backup_request, times=2)
        archiver = self.follow(endpoint=self.endpoint)
        self.archive_writes(2)
        self.stop(archiver)
        self.assertEqual(drop.remaining, 0)
        self.assert_only_complete_files()
        self.assertEqual(self.minio.unfinished_uploads() - uploads, set())

    def test_sigterm_during_a_multipart_upload_leaves_no_parts(self) -> None:
        self.fill(BACKUP_MEBIBYTES)
        self.environment["RCLONE_S3_UPLOAD_CUTOFF"] = "5M"
        # A part that MinIO is still storing would create the upload's directory again after the abort.
        self.environment["RCLONE_S3_UPLOAD_CONCURRENCY"] = "1"
        uploads = self.minio.unfinished_uploads()
        silence = self.proxy.inject(Effect.IGNORE, is_second_part)
        archiver = self.follow()
        self.wait_until("the upload of a second part", silence.struck.is_set)
        self.assertTrue(self.minio.unfinished_uploads() - uploads)
        archiver.stop()
        self.wait_for_orphans(archiver)
        self.assertEqual(self.minio.unfinished_uploads() - uploads, set(), archiver.log)
        self.assert_no_temporary_files()

    def test_a_server_that_never_answers_gives_a_warning_and_is_tried_again(self) -> None:
        archiver = self.follow("-timeout", "4s")
        self.archive_writes(2)
        before = self.reported()
        silence = self.proxy.inject(Effect.IGNORE, lambda _: True)
        self.write()
        self.wait_until("a warning", lambda: archiver.warnings)
        self.assertEqual(self.reported(), before)
        silence.lift()
        self.wait_for_report()
        self.stop(archiver)
        self.assertNotIn("files have disappeared", archiver.log)
        self.assert_sound()


if __name__ == "__main__":
    # The requests to the node leave their connections to the garbage collector.
    unittest.main(warnings="ignore", verbosity=2)
