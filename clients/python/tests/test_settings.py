"""Endpoints, tokens and TLS."""

import pickle
import ssl
import threading

import pytest
from support import AUTHORITY, CERTIFICATES, IDENTITY, PATIENCE, Reply, eventually, success

import vikdb

WAYS_TO_SAVE = {
    "plain": lambda text: text.encode(),
    "no final newline": lambda text: text.strip().encode(),
    "blank lines": lambda text: f"\n{text}\n\n".encode(),
    "BOM and CRLF": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "UTF-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
}


@pytest.fixture
def secure_node(secure_cluster):
    return secure_cluster.nodes[0].url


@pytest.mark.parametrize(
    "endpoints, advice",
    [
        ([], "at least one"),
        ("localhost", "host:port"),
        ("http://localhost:8080/kv", "host:port"),
        ("http://localhost:99999", "host:port"),
        ("ftp://localhost:1", "host:port"),
        ("http://user:hunter2@localhost:1", "token="),
        ("http://localhost:1,https://localhost:2", "one scheme"),
    ],
)
def test_invalid_endpoints_are_explained(endpoints, advice):
    with pytest.raises(ValueError, match=advice) as caught:
        vikdb.Client(endpoints)
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("client", [vikdb.Client, vikdb.AsyncClient])
def test_an_empty_endpoints_variable_is_an_error_and_only_an_unset_one_means_localhost(monkeypatch, client):
    assert "http://localhost:8080" in repr(client())
    monkeypatch.setenv("VIKDB_ENDPOINTS", "")
    with pytest.raises(ValueError, match="VIKDB_ENDPOINTS is empty"):
        client()
    assert "http://localhost:1" in repr(client("localhost:1"))


def test_endpoints_come_from_the_environment_unless_they_are_given(monkeypatch):
    monkeypatch.setenv("VIKDB_ENDPOINTS", "localhost:1, HTTP://[::1]:2/,\r\n")
    assert repr(vikdb.Client()) == "Client(['http://localhost:1', 'http://[::1]:2'])"
    assert repr(vikdb.Client(["https://localhost"])) == "Client(['https://localhost:443'])"


@pytest.mark.parametrize(
    "options, advice",
    [
        ({"timeout": 0}, "more than 0"),
        ({"timeout": 601}, "at most 600"),
        ({"token": ""}, "one line"),
        ({"token": "app.hunter2\nX: y"}, "one line"),
        ({"token": "app.hunter2", "token_file": "file"}, "only one"),
        ({"token_file": "/nonexistent"}, "cannot read"),
        ({"token_file": "app.a/hunter2"}, "token=, or"),
        ({"token_file": "/dev/zero"}, "too large"),
        ({"ca_file": CERTIFICATES / "client.key"}, "certificates in PEM"),
        ({"ssl_context": ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "ca_file": AUTHORITY}, "either"),
        ({"cert_file": CERTIFICATES / "client.pem"}, "both"),
        (IDENTITY | {"key_file": AUTHORITY}, "certificate and its key"),
    ],
)
def test_invalid_options_are_explained_without_the_secret(options, advice):
    with pytest.raises(ValueError, match=advice) as caught:
        vikdb.Client("https://localhost:1", **options)
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("options", [{"ca_file": AUTHORITY}, {"ssl_context": ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)}])
def test_tls_settings_are_not_silently_ignored(options):
    with pytest.raises(ValueError, match="write https://"):
        vikdb.Client("http://localhost:1", **options)


@pytest.mark.parametrize("way", WAYS_TO_SAVE)
def test_a_token_file_works_however_it_was_saved(fake_node, tmp_path, monkeypatch, way):
    (tmp_path / "token").write_bytes(WAYS_TO_SAVE[way]("app.hunter2\n"))
    monkeypatch.setenv("VIKDB_TOKEN_FILE", str(tmp_path / "token"))
    node = fake_node(success(version=1))
    vikdb.Client(node.url).put("a", "b")
    assert node.requests[0].headers["Authorization"] == "Bearer app.hunter2"


def test_neither_a_redirect_nor_a_proxy_variable_sends_a_token_elsewhere(fake_node, monkeypatch):
    stranger = fake_node(success(version=1))
    for name in ("http_proxy", "HTTP_PROXY", "ALL_PROXY"):
        monkeypatch.setenv(name, stranger.url)
    node = fake_node(Reply(307, b"app.hunter2", {"Location": stranger.url + "/kv/YQ"}))
    db = vikdb.Client(node.url, token="app.hunter2", timeout=0.3)
    with pytest.raises(vikdb.Unavailable) as caught:
        db.put("a", "b")
    assert stranger.requests == []
    assert "hunter2" not in f"{caught.value!r} {db!r} {vars(db._router.settings)}"


def test_a_token_gets_exactly_its_rights(guarded_node):
    url, token_command = guarded_node
    db = vikdb.Client(url, token=token_command("create", "shop", "-allow", "read:shop/,write:shop/"), timeout=PATIENCE)
    with db.mirror("shop/") as mirror, db.lock("shop/lock"):
        assert mirror.wait(PATIENCE)
    with pytest.raises(vikdb.AccessDenied, match="may not"), db.lock("mail/lock"):
        pass
    with pytest.raises(vikdb.AccessDenied), db.mirror("mail/"):
        pass
    with pytest.raises(vikdb.AccessDenied, match="needs a token: pass token= or token_file="):
        vikdb.Client(url).get("shop/lock")


def test_locks_and_mirrors_outlast_a_new_right_of_their_token(guarded_node):
    url, token_command = guarded_node
    token = token_command("create", "grows", "-allow", "read:grows/,write:grows/")
    db, other = (vikdb.Client(url, token=token, timeout=PATIENCE) for _ in range(2))

    def wait_for_the_lock():
        with other.lock("grows/lock"):
            other.put("grows/next", "served")

    waiter = threading.Thread(target=wait_for_the_lock)
    with db.mirror("grows/") as mirror:
        with db.lock("grows/lock"):
            waiter.start()
            token_command("update", "grows", "-allow", "read-all,write:grows/")
        waiter.join()
        eventually(lambda: "grows/next" in mirror.snapshot())


def test_an_endpoint_without_a_scheme_uses_tls_if_that_is_configured(secure_node, key):
    address = secure_node.removeprefix("https://")
    assert vikdb.Client(address, ca_file=AUTHORITY, timeout=PATIENCE, **IDENTITY).increment(key) == 1


@pytest.mark.parametrize(
    "options", [{"endpoints": "ops.hunter2"}, {"endpoints": "a:1", "cert_file": AUTHORITY, "key_file": "hunter2\n"}]
)
def test_a_secret_in_the_wrong_place_is_not_repeated(options):
    with pytest.raises(ValueError, match=r"invalid endpoint|key_file") as caught:
        vikdb.Client(**options)
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("way", WAYS_TO_SAVE)
def test_a_ca_file_works_however_it_was_saved(secure_node, tmp_path, key, way):
    (tmp_path / "ca.pem").write_bytes(WAYS_TO_SAVE[way]("# Zertifikat für Tests\n" + AUTHORITY.read_text()))
    assert vikdb.Client(secure_node, ca_file=tmp_path / "ca.pem", timeout=PATIENCE, **IDENTITY).increment(key) == 1


async def test_large_values_and_streams_work_over_tls(secure_node, key, monkeypatch):
    monkeypatch.setenv("VIKDB_TLS_CA_FILE", str(AUTHORITY))
    monkeypatch.setenv("VIKDB_TLS_CERT_FILE", str(IDENTITY["cert_file"]))
    monkeypatch.setenv("VIKDB_TLS_KEY_FILE", str(IDENTITY["key_file"]))
    value = bytes(range(256)) * 4096
    async with vikdb.AsyncClient(secure_node, timeout=PATIENCE) as db, db.mirror(key) as mirror:
        await db.put(key, value)
        assert await mirror.wait(PATIENCE)
        assert mirror.snapshot()[key].value == value
        assert (await db.get(key)).value == value


def test_an_untrusted_node_fails_without_waiting_for_the_timeout(secure_node):
    db = vikdb.Client(secure_node, ca_file=CERTIFICATES / "other-authority.pem", timeout=600, **IDENTITY)
    with pytest.raises(vikdb.Unavailable, match="certificate verify failed"):
        db.get("a")


def test_a_lock_is_not_taken_with_a_token_that_cannot_read_it(guarded_node):
    url, token_command = guarded_node
    db = vikdb.Client(url, token=token_command("create", "blind", "-allow", "write:blind/"), timeout=PATIENCE)
    with pytest.raises(vikdb.AccessDenied), db.lock("blind/lock"):
        pass


def test_a_lock_is_lost_with_the_right_to_read_it(guarded_node):
    url, token_command = guarded_node
    db = vikdb.Client(url, token=token_command("create", "cut", "-allow", "read:cut/,write:cut/"), timeout=PATIENCE)
    with pytest.raises(vikdb.LockLost, match="may not"), db.lock("cut/lock", ttl=600) as lock:
        token_command("update", "cut", "-allow", "write:cut/")
        lock.lost.wait(PATIENCE)


def test_a_key_is_not_registered_with_a_token_that_cannot_read_it(guarded_node):
    url, token_command = guarded_node
    db = vikdb.Client(url, token=token_command("create", "writer", "-allow", "write:up/"), timeout=PATIENCE)
    with pytest.raises(vikdb.AccessDenied, match="may not read"), db.register("up/a", ""):
        pass


@pytest.mark.parametrize("size", [1, 1 << 20])
def test_a_rejected_client_certificate_fails_at_once_and_writes_nothing(secure_node, size):
    with pytest.raises(vikdb.Unavailable, match="cert_file") as caught:
        vikdb.Client(secure_node, ca_file=AUTHORITY, timeout=PATIENCE).put("a", bytes(size))
    assert caught.value.outcome == "not_applied"


def test_http_at_a_tls_node_is_explained(secure_node):
    with pytest.raises(vikdb.Error, match="write https://"):
        vikdb.Client(secure_node.replace("https", "http"), timeout=PATIENCE).get("a")


def test_an_ssl_context_replaces_the_files_and_their_variables(secure_node, key, monkeypatch):
    monkeypatch.setenv("VIKDB_TLS_CA_FILE", "/nonexistent")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(AUTHORITY)
    context.load_cert_chain(*IDENTITY.values())
    assert vikdb.Client(secure_node, ssl_context=context, timeout=PATIENCE).increment(key) == 1


def test_large_values_and_blocks_work_over_tls_although_gevent_patches_late(secure_node, key, program):
    source = """
        import sys, vikdb, warnings
        url, key, ca_file, cert_file, key_file = sys.argv[1:]
        db = vikdb.Client(url, ca_file=ca_file, cert_file=cert_file, key_file=key_file, timeout=60)
        from gevent import monkey
        warnings.simplefilter("ignore", monkey.MonkeyPatchWarning)
        monkey.patch_all()
        with db.mirror(key) as mirror, db.lock(key + "/lock"):
            db.put(key, bytes(1 << 20))
            while key not in mirror.snapshot():
                mirror.wait()
        """
    assert program(source, secure_node, key, AUTHORITY, *IDENTITY.values()).finish() == ""


async def test_a_client_can_be_pickled_before_and_after_its_first_call(secure_node, key):
    db = vikdb.Client(secure_node, ca_file=AUTHORITY, timeout=PATIENCE, **IDENTITY)
    assert pickle.loads(pickle.dumps(db)).increment(key) == 1
    with db.lock(key + "/lock"):
        assert pickle.loads(pickle.dumps(db)).increment(key) == 2
    async_db = vikdb.AsyncClient(secure_node, ca_file=AUTHORITY, timeout=PATIENCE, **IDENTITY)
    assert await pickle.loads(pickle.dumps(async_db)).increment(key) == 3
