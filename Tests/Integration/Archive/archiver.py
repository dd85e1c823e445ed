"""A running `vikdb backup -follow`, and the rclone processes that it starts."""
import contextlib
import os
import pathlib
import signal
import subprocess


class Archiver:
    """A context manager that kills them all on exit."""

    def __init__(self, command: list[str], environment: dict[str, str], log_path: str) -> None:
        self.log_path = pathlib.Path(log_path)
        with self.log_path.open("w") as log:
            # Each rclone has a process group of its own, but stays in this session, even as an orphan.
            self.process = subprocess.Popen(
                command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def __enter__(self) -> "Archiver":
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        for process in self.processes():
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)

    @property
    def log(self) -> str:
        return self.log_path.read_text()

    @property
    def warnings(self) -> list[str]:
        return [line for line in self.log.splitlines() if " warning " in line]

    def stop(self) -> int:
        """Returns the exit status."""
        self.process.terminate()
        return self.process.wait(60)

    def kill(self) -> None:
        """Leaves its children running."""
        self.process.kill()
        self.process.wait()

    def processes(self) -> list[int]:
        """The ids of the archiver and its descendants, as far as they still run."""
        found = []
        for path in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                state, _, _, session = (path / "stat").read_text().rpartition(")")[2].split()[:4]
                if int(session) == self.process.pid and state != "Z":
                    found.append(int(path.name))
        return found
