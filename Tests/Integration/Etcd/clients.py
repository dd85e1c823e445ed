"""Runs etcd3gw's own tests, tooz, and the requests of APISIX, first against etcd and then at a VikDB follower."""
import contextlib
import io
import json
import logging
import os
import queue
import subprocess
import sys
import unittest

from gateway import Client, Watch, b64, reference_cluster, vikdb_cluster, wait_until_serving

PORT = int(os.environ.get("TOOZ_TEST_ETCD_PORT", 0))


class APISIXTests(unittest.TestCase):
    """What APISIX sends through lua-resty-etcd, and what it relies on in the responses."""

    def setUp(self):
        self.client = Client(PORT)
        self.addCleanup(self.client.connection.close)
        self.prefix = f"/apisix/{self._testMethodName}/"
        self.directory = {"key": b64(self.prefix), "range_end": b64(self.prefix[:-1] + "0")}

    def post(self, route, message=None):
        status, response = self.client.post(route, message)
        self.assertEqual(status, 200, response)
        return response

    def put(self, name, value="{}", **fields):
        return self.post("kv/put", {"key": b64(self.prefix + name), "value": b64(value), **fields})

    def watch(self, **fields):
        watch = Watch(PORT, {**self.directory, **fields}, is_etcd=sys.argv[1] == "etcd")
        self.addCleanup(watch.close)
        self.assertTrue(watch.next()["result"]["created"])
        return watch

    def test_version_is_digits_and_dots(self):
        versions = json.loads(self.client.send("GET", "/version")[1])
        self.assertGreaterEqual([int(part) for part in versions["etcdcluster"].split(".")], [3, 4, 0])

    def test_successful_put_does_not_contain_the_word_error(self):
        status, text = self.client.send("POST", "/v3/kv/put", json.dumps({"key": b64(self.prefix), "value": "aQ=="}))
        self.assertEqual(status, 200)
        self.assertNotIn("error", text)

    def test_put_returns_the_previous_value_and_its_own_revision(self):
        first = self.put("1", "old", prev_kv=True)
        self.assertNotIn("prev_kv", first)
        previous = self.put("1", "new", prev_kv=True)["prev_kv"]
        self.assertEqual((previous["value"], previous["mod_revision"]), (b64("old"), first["header"]["revision"]))

    def test_directory_is_read_whole(self):
        self.assertNotIn("kvs", self.post("kv/range", self.directory))
        for start in range(0, 12_000, 120):
            puts = [{"requestPut": {"key": b64(f"{self.prefix}{start + number:05}"), "value": b64("v" * 500)}}
                    for number in range(120)]
            self.post("kv/txn", {"success": puts})
        response = self.post("kv/range", self.directory)
        self.assertEqual((len(response["kvs"]), response["count"]), (12_000, "12000"))
        self.assertNotIn("more", response)

    def test_update_succeeds_only_at_the_revision_that_was_read(self):
        key, revision = b64(self.prefix + "1"), self.put("1")["header"]["revision"]
        update = {"compare": [{"key": key, "target": "MOD", "result": "EQUAL", "mod_revision": revision}],
                  "success": [{"requestPut": {"key": key, "value": b64("new"), "lease": 0}}]}
        self.assertTrue(self.post("kv/txn", update)["succeeded"])
        self.assertNotIn("succeeded", self.post("kv/txn", update))

    def test_create_succeeds_only_once(self):
        key = b64(self.prefix + "1")
        create = {"compare": [{"key": key, "target": "CREATE", "createRevision": 0}],
                  "success": [{"requestPut": {"key": key, "value": b64("new")}}]}
        self.assertEqual([self.post("kv/txn", create).get("succeeded") for _ in range(2)], [True, None])

    def test_only_an_existing_key_counts_as_deleted(self):
        self.put("1")
        delete = {"key": b64(self.prefix + "1")}
        self.assertEqual([self.post("kv/deleterange", delete).get("deleted") for _ in range(2)], ["1", None])

    def test_watch_after_a_read_has_every_later_change_and_nothing_else(self):
        self.put("0")
        revision = int(self.post("kv/range", self.directory)["header"]["revision"])
        self.put("1", "v" * 300_000)
        watch = self.watch(start_revision=revision + 1)
        self.assertEqual(watch.next()["result"]["events"][0]["kv"]["value"], b64("v" * 300_000))
        deletion = self.post("kv/deleterange", {"key": b64(self.prefix + "1")})
        result = watch.next()["result"]
        self.assertEqual(result["header"]["revision"], deletion["header"]["revision"])
        self.assertEqual(result["events"][0]["type"], "DELETE")
        self.assertRaises(queue.Empty, watch.next, 0.5)

    def test_key_ends_with_its_lease(self):
        # The lease must outlast the next three requests, even if a sync is slow.
        lease = self.post("lease/grant", {"TTL": 5, "ID": 0})["ID"]
        self.put("server", lease=lease)
        watch = self.watch()
        self.assertEqual(self.post("lease/keepalive", {"ID": lease})["result"]["TTL"], "5")
        self.assertIn({"ID": lease}, self.post("lease/leases")["leases"])
        self.assertEqual(watch.next(20)["result"]["events"][0]["type"], "DELETE")
        self.assertNotIn("TTL", self.post("lease/keepalive", {"ID": lease})["result"])
        status, response = self.client.post("kv/put", {"key": b64(self.prefix), "lease": lease})
        self.assertEqual((status, response["error"]), (404, "etcdserver: requested lease not found"))


class ToozTests(unittest.TestCase):
    def coordinator(self, name):
        from tooz import coordination
        coordinator = coordination.get_coordinator(f"etcd3+http://127.0.0.1:{PORT}?api_version=v3", name)
        coordinator.start()
        self.addCleanup(coordinator.stop)
        return coordinator

    def test_lock_has_one_holder(self):
        first, second = (self.coordinator(name).get_lock(b"volume") for name in (b"a", b"b"))
        self.assertTrue(first.acquire(blocking=False))
        self.assertFalse(second.acquire(blocking=False))
        self.assertTrue(first.heartbeat())
        self.assertTrue(first.release())
        self.assertTrue(second.acquire(blocking=False))
        self.assertTrue(second.release())

    def test_group_lists_its_members(self):
        first, second = self.coordinator(b"a"), self.coordinator(b"b")
        first.create_group(b"workers").get()
        for coordinator in (first, second):
            coordinator.join_group(b"workers").get()
        self.assertEqual(first.get_members(b"workers").get(), {b"a", b"b"})
        second.leave_group(b"workers").get()
        self.assertEqual(first.get_members(b"workers").get(), {b"a"})


def run_suites(system):
    """etcd3gw reads the port when it is imported, and skips its tests if nothing responds there."""
    logging.disable(logging.INFO)
    is_good = True
    for name in ("etcd3gw.tests.test_etcd3gw", "__main__.ToozTests", "__main__.APISIXTests"):
        result = unittest.TestResult()
        with contextlib.redirect_stdout(io.StringIO()):
            unittest.defaultTestLoader.loadTestsFromName(name).run(result)
        failures = result.failures + result.errors
        passed = result.testsRun - len(failures) - len(result.skipped)
        print(f"{system}, {name.rsplit('.', 1)[1]}: {passed} passed, {len(failures)} failed, "
              f"{len(result.skipped)} skipped", flush=True)
        for test, trace in failures:
            print(test, trace[-1500:], sep="\n")
        is_good = is_good and passed == result.testsRun > 0
    return is_good


def run_against(system, cluster):
    with cluster:
        leader = wait_until_serving(cluster)
        port = next((node for node in cluster.nodes if node is not leader), leader).api
        settings = {"TOOZ_TEST_ETCD_PORT": str(port), "TOOZ_TEST_HTTP_URL": f"http://127.0.0.1:{port}"}
        return subprocess.run([sys.executable, __file__, system], env={**os.environ, **settings}).returncode == 0


if __name__ == "__main__":
    if PORT:
        sys.exit(not run_suites(sys.argv[1]))
    sys.exit(not all([run_against("etcd", reference_cluster()), run_against("VikDB", vikdb_cluster())]))
