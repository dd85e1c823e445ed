"""Runs etcd3gw with Basic credentials, and etcd's own way to authenticate, at a follower that enforces tokens."""
import queue
import unittest

import etcd3gw
from etcd3gw.exceptions import Etcd3Exception
from gateway import Client, TokenTestCase, b64


class AuthenticationTests(TokenTestCase):
    def etcd3gw_client(self, secret: str) -> etcd3gw.Etcd3Client:
        client = etcd3gw.client("127.0.0.1", self.port, timeout=20)
        client.session.trust_env = False
        client.session.auth = (self.name, secret)
        self.addCleanup(client.session.close)
        return client

    def authenticate(self, secret: str) -> str:
        status, response = Client(self.port).post("auth/authenticate", {"name": self.name, "password": secret})
        self.assertEqual(status, 200, response)
        return response["token"]

    def put(self, authorization: str | None, key: str = "/app/key") -> tuple[int, int | None, str | None]:
        status, response = Client(self.port, authorization).post("kv/put", {"key": b64(key)})
        return status, response.get("code"), response.get("error")

    def test_etcd3gw_reads_writes_and_watches_its_own_keys(self) -> None:
        client = self.etcd3gw_client(self.secret)
        events: queue.Queue[dict] = queue.Queue()
        self.addCleanup(etcd3gw.watch.Watcher(client, "/app/a", events.put).stop)
        client.put("/app/a", "1", lease=client.lease(30))
        self.assertEqual(client.get("/app/a"), [b"1"])
        self.assertIn(b"1", [value for value, _ in client.get_prefix("/app/")])
        self.assertEqual(events.get(timeout=10)["kv"]["value"], b"1")
        self.assertFalse(client.create("/app/a", "2"))
        self.assertTrue(client.delete("/app/a"))

    def test_etcd3gw_is_refused_other_keys_and_a_wrong_secret(self) -> None:
        for secret, key, error in ((self.secret, "/other", "permission denied"), ("0" * 64, "/app/a", "invalid auth")):
            with self.assertRaises(Etcd3Exception) as raised:
                self.etcd3gw_client(secret).get(key)
            self.assertIn(error, raised.exception.detail_text)

    def test_discovery_needs_no_token(self) -> None:
        client = Client(self.port)
        self.assertEqual(client.send("GET", "/version")[0], 200)
        self.assertEqual(len(client.post("cluster/member/list", {})[1]["members"]), 3)
        self.assertIs(client.post("auth/status", {})[1]["enabled"], True)

    def test_rejections_are_those_that_clients_match(self) -> None:
        self.assertEqual(self.put(None), (400, 3, "etcdserver: user name is empty"))
        self.assertEqual(self.put(f"{self.name}.wrong"), (401, 16, "etcdserver: invalid auth token"))
        self.assertEqual(self.put(self.authenticate(self.secret), "/other"), (403, 7, "etcdserver: permission denied"))
        response = Client(self.port).post("auth/authenticate", {"name": self.name, "password": "wrong"})[1]
        self.assertEqual((response["code"], response["error"]),
                         (3, "etcdserver: authentication failed, invalid user ID or password"))

    def test_returned_token_hides_the_secret_and_works_only_under_v3(self) -> None:
        token = self.authenticate(self.secret)
        self.assertNotIn(self.secret, token)
        self.assertEqual(self.put(token)[0], 200)
        self.assertEqual(Client(self.port, f"Bearer {token}").send("GET", "/auth/self")[0], 401)

    def test_returned_token_ends_with_its_secret(self) -> None:
        tokens = [self.authenticate(secret) for secret in (self.secret, self.cluster.start_rotation(self.name))]
        self.assertEqual([self.put(token)[0] for token in tokens], [200, 200])
        self.cluster.administer("POST", f"tokens/{self.name}/rotation/finish")
        self.assertEqual([self.put(token)[0] for token in tokens], [401, 200])


if __name__ == "__main__":
    # The requests of these tests leave their connections to the garbage collector.
    unittest.main(warnings="ignore")
