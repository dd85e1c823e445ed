"""Checks that another site's page cannot make the browser write to a node."""
import functools
import http.server
import json
import tempfile
import threading

from helpers import expect

# Each way in which a page can send a POST without a preflight. A Blob has no Content-Type, like a put from Go.
ATTEMPTS = """
    const [url, body, policy] = arguments;
    const options = {method: 'POST', mode: 'no-cors', referrerPolicy: policy};
    const form = {'Content-Type': 'application/x-www-form-urlencoded'};
    return Promise.all([
        fetch(url, {...options, body: new Blob([body])}),
        fetch(url, {...options, body}),
        fetch(url, {...options, body, headers: form}),
    ]).then((responses) => responses.length);
"""


class QuietHandler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *arguments):
        pass


def rejects_writes_from_another_site(page, cluster):
    leader = cluster.wait_for_leader()
    body = json.dumps({"keys": ["Y3Jvc3Mvc2l0ZQ=="], "values": ["eA=="]})
    with tempfile.TemporaryDirectory() as empty:
        handler = functools.partial(QuietHandler, directory=empty)
        with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as site:
            threading.Thread(target=site.serve_forever).start()
            try:
                page.browser.open(f"http://localhost:{site.server_port}/")
                for policy in ("unsafe-url", "no-referrer"):
                    expect(page.browser.run(ATTEMPTS, f"http://127.0.0.1:{leader.api}/kv/batch", body, policy), 3)
            finally:
                site.shutdown()
    expect(json.loads(leader.request("GET", "/kv/range?prefix=cross/"))["items"], [])
    # The console has the rejections.
    page.browser.complaints()
    page.load()


STEPS = [rejects_writes_from_another_site]
