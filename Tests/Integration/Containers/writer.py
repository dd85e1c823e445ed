"""A client of the Service that never retries, and measures the gaps between acknowledged writes."""

import collections
import contextlib
import http.client
import itertools
import random
import ssl
import threading
import time

# An election takes under a second. The rest allows for a busy machine.
MAX_GAP = 2

_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
_tls.check_hostname = False
_tls.verify_mode = ssl.CERT_NONE


def request(scheme, address, method, path, token=None):
    """Returns the status, or the name of the error."""
    if scheme == "https":
        connection = http.client.HTTPSConnection(address, 8080, timeout=5, context=_tls)
    else:
        connection = http.client.HTTPConnection(address, 8080, timeout=5)
    with contextlib.closing(connection):
        try:
            headers = {"Authorization": f"Bearer {token}"} if token else {}
            connection.request(method, path, "value" if method == "PUT" else None, headers)
            return connection.getresponse().status
        except (OSError, http.client.HTTPException) as error:
            return type(error).__name__


class Writer:
    def __init__(self, scheme, routes, token=None):
        self.acknowledged = set()
        self._scheme = scheme
        self._routes = routes
        self._token = token
        self._numbers = itertools.count()
        self._generator = random.Random(1)

    @contextlib.contextmanager
    def during(self, operation):
        times = [time.monotonic()]
        failures = collections.Counter()
        is_over = threading.Event()
        thread = threading.Thread(target=self._write, args=[is_over, times, failures], daemon=True)
        thread.start()
        yield
        is_over.set()
        thread.join()
        gap = max(later - earlier for earlier, later in itertools.pairwise([*times, time.monotonic()]))
        print(f"== {operation}: longest gap {gap:.2f} s, {len(times) - 1} writes, failures {dict(failures)}")
        assert gap < MAX_GAP, operation

    def _write(self, is_over, times, failures):
        while not is_over.wait(0.05):
            key = f"written/{next(self._numbers)}"
            routes = self._routes()
            status = "no route"
            if routes:
                status = request(self._scheme, self._generator.choice(routes), "PUT", f"/raw/{key}", self._token)
            if status in (200, 201, 204):
                times.append(time.monotonic())
                self.acknowledged.add(key)
            else:
                failures[status] += 1
