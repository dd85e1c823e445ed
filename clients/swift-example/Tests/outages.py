"""Runs three copies of the example through frozen nodes, a stopped cluster and SIGTERM.

    outages.py MAILER       with `vikdb` on the PATH, and scripts/measure on the PYTHONPATH
"""
import contextlib
import os
import re
import signal
import subprocess
import sys
import threading
import time
import urllib.request
from pathlib import Path

from cluster import Cluster, free_port, wait_for

PATIENCE = 120
# The fence, the copy and the time of each election, in the order in which they were announced.
terms = []


class Copy(subprocess.Popen):
    def __init__(self):
        self.port = free_port()
        super().__init__(sys.argv[1], env=os.environ | {"PORT": str(self.port)}, stderr=subprocess.PIPE, text=True)
        threading.Thread(target=self.read_log, daemon=True).start()

    def read_log(self):
        for line in self.stderr:
            if found := re.search(r"leading with fence (\d+)", line):
                terms.append((int(found[1]), self, time.monotonic()))
            print(f"  {self.port}: {line}", end="", flush=True)

    def has_settings(self, number):
        try:
            text = urllib.request.urlopen(f"http://127.0.0.1:{self.port}").read().decode()
        except OSError:
            return False
        assert re.fullmatch(r"(\d+) per second from sender\1\n", text), f"part of a sync: {text}"
        return text.startswith(f"{number} ")


def vikdb(*arguments):
    return subprocess.run(["vikdb", *arguments], stdout=subprocess.PIPE, text=True).stdout


def sync(cluster, copies, number):
    folder = Path(cluster.directory, "config", "mail")
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "rate").write_text(f"{number}\n")
    (folder / "sender").write_text(f"sender{number}\n")
    deadline = time.monotonic() + PATIENCE
    with subprocess.Popen(["vikdb", "sync", folder.parent, "config/", "-timeout", "1m"], stdout=subprocess.DEVNULL):
        while not all([copy.has_settings(number) for copy in copies]):
            assert time.monotonic() < deadline, "the sync has not reached every copy"


def wait_for_mail():
    before = vikdb("get", "mailer/sent")
    wait_for("more mail", lambda: vikdb("get", "mailer/sent") not in ("", before), PATIENCE)


def registered():
    return len(vikdb("scan", "-prefix", "services/mailer/").splitlines())


def check(cluster, copies):
    wait_for_mail()
    for number, node in enumerate(cluster.nodes, 2):
        print(f"{node.label} freezes", flush=True)
        node.process.send_signal(signal.SIGSTOP)
        sync(cluster, copies, number)
        wait_for_mail()
        node.process.send_signal(signal.SIGCONT)

    print("The cluster stops for 30 s", flush=True)
    earlier_terms = len(terms)
    for node in cluster.nodes:
        node.stop(kill=True)
    time.sleep(30)
    assert all(copy.has_settings(number) for copy in copies)
    for node in cluster.nodes:
        cluster.start(node)
    wait_for("a new leader", lambda: len(terms) > earlier_terms, PATIENCE)
    wait_for_mail()
    sync(cluster, copies, 9)
    assert registered() == 3

    for remaining in (2, 1):
        leader, start = terms[-1][1], time.monotonic()
        leader.terminate()
        assert leader.wait(PATIENCE) == 0
        wait_for("a handover", lambda leader=leader: terms[-1][1] is not leader, PATIENCE)
        print(f"The handover after SIGTERM took {terms[-1][2] - start:.3f} s", flush=True)
        assert registered() == remaining
    fences = [fence for fence, _, _ in terms]
    assert fences == sorted(set(fences)), fences


def main():
    with Cluster(None, program="vikdb") as cluster, contextlib.ExitStack() as stack:
        cluster.wait_for_leader()
        os.environ["VIKDB_ENDPOINTS"] = cluster.urls
        sync(cluster, [], 1)
        copies = [Copy() for _ in range(3)]
        for copy in copies:
            stack.callback(copy.kill)
        check(cluster, copies)


if __name__ == "__main__":
    main()
