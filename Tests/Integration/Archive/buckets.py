"""An archive in a bucket that has restricted keys or versions, fails requests, or loses its files."""
import time
import unittest

from drill import BucketDrill, is_backup_upload
from proxy import Effect, Request


def is_download(request: Request) -> bool:
    return request.method == "GET" and request.path.endswith((".vik", ".entries"))


class BucketTests(BucketDrill):
    def test_keys_that_may_only_list_read_and_write_archive_with_one_warning(self) -> None:
        full_every = 3
        self.use_keys(self.minio.restricted_keys(self.bucket, ["s3:ListBucket", "s3:GetObject", "s3:PutObject"]))
        start = time.monotonic()
        archiver = self.follow("-full-every", f"{full_every}s", "-keep", f"{full_every}s")

        def has_stored_five_backups() -> bool:
            self.archive_writes(1)
            return archiver.log.count("stored a full backup") >= 5

        # Files expire with the third backup, and again with each later one.
        self.wait_until("a fifth full backup", has_stored_five_backups)
        self.archive_writes(1)
        self.stop(archiver)
        backups = [name for name in self.minio.names(self.bucket) if ".vik" in name]
        self.assertLessEqual(len(backups), (time.monotonic() - start) / full_every + 1, archiver.log)
        self.assertEqual(len(archiver.warnings), 1, archiver.log)
        self.assertIn("cannot delete expired files", archiver.warnings[0])
        self.assert_restore_has_every_write()

    def test_a_versioned_bucket_has_one_version_of_each_file(self) -> None:
        self.minio.keep_versions(self.bucket)
        archiver = self.follow()
        self.archive_writes(3)
        self.stop(archiver)
        self.assertCountEqual(self.minio.version_names(self.bucket), self.minio.names(self.bucket))
        self.assert_export_has_every_write()

    def test_readers_survive_three_refused_reads_and_a_dropped_download(self) -> None:
        self.fill(2)
        archiver = self.follow()
        self.archive_writes(3)
        self.stop(archiver)
        for read in (self.assert_export_has_every_write, self.assert_verifies):
            with self.subTest(read.__name__):
                refusals = self.proxy.inject(Effect.REFUSE, is_download, times=3)
                drop = self.proxy.inject(Effect.DROP, is_download, times=1)
                read()
                self.assertEqual((refusals.remaining, drop.remaining), (0, 0))
            refusals.lift()
            drop.lift()

    def test_an_export_survives_errors_for_a_whole_batch_of_files(self) -> None:
        archiver = self.follow()
        # More than rclone's default number of checkers and their queue can take.
        self.archive_writes(20)
        self.stop(archiver)
        arrivals: list[float] = []

        def is_during_outage(request: Request) -> bool:
            if not request.path.endswith(".entries"):
                return False
            arrivals.append(time.monotonic())
            return arrivals[-1] - arrivals[0] < 6

        self.proxy.inject(Effect.REFUSE, is_during_outage)
        self.assert_export_has_every_write()

    def test_an_emptied_bucket_is_not_reported_as_archived_until_it_is_repaired(self) -> None:
        archiver = self.follow()
        self.archive_writes(2)
        before = self.reported()
        repair = self.proxy.inject(Effect.DELAY, is_backup_upload)
        self.minio.empty(self.bucket)
        self.write()
        self.wait_until("another report", lambda: self.reported() != before)
        self.assertEqual(self.reported(), 0, "the archiver reported a state that cannot be restored")
        repair.lift()
        self.wait_for_report()
        self.stop(archiver)
        self.assertIn("files have disappeared", archiver.log)
        self.assert_export_has_every_write()


if __name__ == "__main__":
    # The requests to the node leave their connections to the garbage collector.
    unittest.main(warnings="ignore", verbosity=2)
