"""Runs Patroni with two PostgreSQL servers on three VikDB nodes, and fails one part after another under writes.

    failovers.py DIRECTORY      the directory with `patroni` and `patronictl`

There must never be two writable servers, no acknowledged row may be lost, and trouble in VikDB alone must not make
PostgreSQL fail over. Patroni has a token for its own keys only, whose secrets must not appear in any log.
"""
import contextlib
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

import psycopg2
from gateway import ROOT_TOKEN, Client, TokenCluster, b64, bulk, free_port, wait_for, wait_until_serving

# The smallest values that Patroni accepts.
TTL, LOOP_WAIT, RETRY_TIMEOUT = 20, 2, 8
# PostgreSQL refuses to run as root.
ACCOUNT = {"user": "nobody", "group": "nogroup", "extra_groups": []} if os.geteuid() == 0 else {}


class Member:
    def __init__(self, name, directory, programs, cluster, secret):
        self.name, self.programs, self.port, self.process = name, programs, free_port(), None
        self.path, self.data = f"{directory}/{name}.yml", f"{directory}/{name}"
        api, address = f"127.0.0.1:{free_port()}", f"127.0.0.1:{self.port}"
        self.settings = {
            "scope": "shop", "name": name, "restapi": {"listen": api, "connect_address": api},
            "etcd3": {"hosts": [f"127.0.0.1:{node.api}" for node in cluster.nodes], "username": "shop"},
            "watchdog": {"mode": "off"},
            "bootstrap": {"initdb": [{"auth": "trust"}, "data-checksums"], "dcs": {
                "ttl": TTL, "loop_wait": LOOP_WAIT, "retry_timeout": RETRY_TIMEOUT, "synchronous_mode": True,
                "synchronous_mode_strict": True, "postgresql": {"use_pg_rewind": True}}},
            "postgresql": {
                "listen": address, "connect_address": address, "data_dir": self.data, "pgpass": f"{self.data}.pgpass",
                "bin_dir": "/usr/lib/postgresql/15/bin",
                "parameters": {"unix_socket_directories": directory, "log_min_messages": "log"},
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}}}}
        self.set_password(secret)

    def set_password(self, secret: str) -> None:
        self.settings["etcd3"]["password"] = secret
        with open(self.path, "w") as file:
            json.dump(self.settings, file)

    @property
    def log(self) -> str:
        with open(f"{self.data}.log") as file:
            return file.read()

    def start(self):
        with open(f"{self.data}.log", "a") as log:
            self.process = subprocess.Popen(
                [f"{self.programs}/patroni", self.path], stdout=log, stderr=log, cwd="/", **ACCOUNT)

    def kill(self):
        """As if its machine had lost power. PostgreSQL's processes are in groups of their own."""
        victims = [self.process.pid] if self.process else []
        with contextlib.suppress(OSError, ValueError), open(f"{self.data}/postmaster.pid") as file:
            postmaster = int(file.readline())
            if os.readlink(f"/proc/{postmaster}/cwd") == self.data:
                os.kill(postmaster, signal.SIGSTOP)
                children = subprocess.run(["pgrep", "-P", str(postmaster)], capture_output=True).stdout.split()
                victims += [postmaster, *map(int, children)]
        for victim in victims:
            with contextlib.suppress(ProcessLookupError):
                os.kill(victim, signal.SIGKILL)
        if self.process:
            self.process.wait()
        self.process = None

    def query(self, text):
        """Returns the rows, or None if the server fails or warns that a commit was not replicated."""
        try:
            with contextlib.closing(psycopg2.connect(
                    host="127.0.0.1", port=self.port, user="postgres", connect_timeout=2)) as connection:
                connection.autocommit = True
                cursor = connection.cursor()
                cursor.execute(text)
                is_doubtful = any("WARNING" in notice for notice in connection.notices)
                return None if is_doubtful else cursor.fetchall() if cursor.description else []
        except psycopg2.Error:
            return None

    @property
    def is_primary(self):
        return self.query("select pg_is_in_recovery()") == [(False,)]


class Trial:
    def __init__(self, cluster, members, secret):
        self.cluster, self.members, self.secrets = cluster, members, [secret]
        self.acknowledged, self.is_over, self.has_seen_two = [], False, False

    def write(self):
        for number in itertools.takewhile(lambda _: not self.is_over, itertools.count()):
            if self.members[number % 2].query(f"insert into orders values ({number})") is not None:
                self.acknowledged.append(number)
            time.sleep(0.02)

    def observe(self):
        while not self.is_over:
            # The first is asked twice, so that a switchover between two queries does not count.
            self.has_seen_two |= all(member.is_primary for member in [*self.members, self.members[0]])
            time.sleep(0.1)

    def patronictl(self, *arguments):
        return subprocess.run([f"{self.members[0].programs}/patronictl", "-c", self.members[0].path, *arguments],
                              capture_output=True, text=True, timeout=90).stdout

    def settle(self):
        """Returns the primary and its timeline, once the other server is its synchronous standby."""
        def primary():
            return next((member for member in self.members if member.query(
                "select sync_state from pg_stat_replication") == [("sync",)]), None)

        member = wait_for("a synchronous standby", primary, 120)
        wait_for("Patroni's record of it", lambda: "Sync Standby" in self.patronictl("list"), 60)
        return member, member.query("select substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)")

    def step(self, title, fault, fails_over):
        print(f"\n== {title}", flush=True)
        before, start = self.settle(), time.monotonic()
        fault(before[0])
        after, count = self.settle(), len(self.acknowledged)
        wait_for("more writes", lambda: len(self.acknowledged) > count + 5, 60)
        acknowledged = set(self.acknowledged)
        lost = acknowledged - {number for number, in after[0].query("select * from orders")}
        print(f"{self.patronictl('list')}{time.monotonic() - start:.0f} s, {len(acknowledged)} rows acknowledged, "
              f"{len(lost)} lost", flush=True)
        assert not lost and not self.has_seen_two
        assert (after[0] is not before[0]) if fails_over else (after == before), (before, after)

    def switch_over(self, primary):
        other = self.other(primary)
        self.patronictl("switchover", "--force", "--leader", primary.name, "--candidate", other.name)
        wait_for("the switchover", lambda: other.is_primary, 60)

    def other(self, member):
        return self.members[member is self.members[0]]

    def idle(self, _):
        """A leader that cannot see its own lease in the events would write its key in every round."""
        def leader_key():
            client = Client(self.cluster.nodes[0].api, ROOT_TOKEN)
            return client.post("kv/range", {"key": b64("/service/shop/leader")})[1]["kvs"]

        before = leader_key()
        time.sleep(4 * LOOP_WAIT)
        assert leader_key() == before

    def enforce(self, _: Member) -> None:
        self.cluster.enforce()
        time.sleep(TTL + 5)

    def rotate(self, _: Member) -> None:
        """Patroni keeps what it got for the old secret until that is rejected, and then logs it."""
        self.secrets.append(self.cluster.start_rotation("shop"))
        for member in self.members:
            member.set_password(self.secrets[-1])
            member.process.send_signal(signal.SIGHUP)
        time.sleep(3 * LOOP_WAIT)
        # Patroni 3.0 retries only once, while its other thread may clear the token, and then demotes its primary.
        assert "Success" in self.patronictl("pause", "--wait")
        self.cluster.administer("POST", "tokens/shop/rotation/finish")
        wait_for("the rejections", lambda: all("Invalid auth token" in member.log for member in self.members), 60)
        time.sleep(2 * LOOP_WAIT)
        assert "Success" in self.patronictl("resume", "--wait")
        time.sleep(TTL + 5)
        assert all("Invalid auth token: shop." in member.log for member in self.members)

    def write_in_bulk(self, _: Member) -> None:
        token = f"bulk.{self.cluster.create_token('bulk', 'bulk/')}"
        for load in bulk.LOADS:
            request, size = bulk.bulk_requests(load, is_etcd=False)
            with bulk.repeating(self.cluster.wait_for_leader().api, request, 0, bulk.CONNECTIONS, token) as tally:
                time.sleep(2 * TTL)
            print(f"{load}: {len(tally.milliseconds) * size / tally.seconds / 1e6:.0f} MB/s, {tally.rejected} rejected")
            assert tally.milliseconds

    def check_logs(self) -> None:
        for secret in self.secrets:
            assert not any(secret in member.log for member in self.members), "Patroni logged a secret"
            assert not any(node.log_line(secret) for node in self.cluster.nodes), "VikDB logged a secret"
        print("\nNo log has a secret")

    @contextlib.contextmanager
    def killed_leader(self):
        node = self.cluster.wait_for_leader()
        node.stop(kill=True)
        yield
        self.cluster.start(node)
        wait_until_serving(self.cluster)

    def kill_leader(self, _):
        with self.killed_leader():
            time.sleep(TTL + 5)

    def freeze_all(self, _):
        """Patroni watches at one node of its own choice, and must get away from it."""
        leader = self.cluster.wait_for_leader()
        for node in sorted(self.cluster.nodes, key=lambda node: node is not leader):
            node.process.send_signal(signal.SIGSTOP)
            try:
                time.sleep(TTL + 5)
            finally:
                node.process.send_signal(signal.SIGCONT)
            wait_until_serving(self.cluster)

    def restart_all(self, _):
        for node in self.cluster.nodes * 2:
            node.stop()
            self.cluster.start(node)
            wait_until_serving(self.cluster)
            time.sleep(LOOP_WAIT)

    def kill_primary(self, primary):
        primary.kill()
        wait_for("a promotion", lambda: self.other(primary).is_primary, 3 * TTL)
        primary.start()

    def kill_both(self, primary):
        with self.killed_leader():
            self.kill_primary(primary)

    def run(self):
        for member in self.members:
            member.start()
        self.settle()[0].query("create table orders (number int primary key)")
        print(self.patronictl("version"), self.patronictl("list"), sep="")
        for work in (self.write, self.observe):
            threading.Thread(target=work, daemon=True).start()
        self.step("tokens are enforced", self.enforce, False)
        self.step("nothing fails", self.idle, False)
        self.step("Patroni's token is rotated", self.rotate, False)
        self.step("another token writes in bulk", self.write_in_bulk, False)
        self.step("switchover", self.switch_over, True)
        self.step("VikDB's leader is killed", self.kill_leader, False)
        self.step("VikDB's nodes freeze in turn, the leader first", self.freeze_all, False)
        self.step("VikDB's nodes restart in turn", self.restart_all, False)
        self.step("PostgreSQL's primary is killed", self.kill_primary, True)
        self.step("both are killed", self.kill_both, True)
        self.check_logs()


def main(programs):
    with tempfile.TemporaryDirectory(prefix="vik-patroni-") as directory, TokenCluster() as cluster:
        if ACCOUNT:
            shutil.chown(directory, ACCOUNT["user"])
        wait_until_serving(cluster)
        secret = cluster.create_token("shop", "/service/shop/")
        members = [Member(name, directory, programs, cluster, secret) for name in ("pg1", "pg2")]
        trial = Trial(cluster, members, secret)
        try:
            trial.run()
        except BaseException:
            for member in trial.members:
                subprocess.run(["tail", "-v", "-n", "60", f"{member.data}.log"])
            raise
        finally:
            trial.is_over = True
            for member in trial.members:
                member.kill()


if __name__ == "__main__":
    main(os.path.abspath(sys.argv[1]))
