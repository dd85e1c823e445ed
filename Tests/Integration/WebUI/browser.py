"""Headless Chromium, driven through chromedriver with the W3C WebDriver protocol."""
import base64
import http.client
import json
import os
import signal
import subprocess
import tempfile
import time

ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
TAB, ENTER, END, CONTROL, NO_MODIFIER = "\ue004", "\ue007", "\ue010", "\ue009", "\ue000"

# Clicks as a user could, or returns what prevents it. WebDriver's own click aims first and presses later, so it misses
# without an error if the page moves in between. This script is one task, during which nothing moves.
CLICK = """
    const [selector, label] = arguments;
    const target = [...document.querySelectorAll(selector)]
        .find((element) => label === null || (element.innerText === label && element.checkVisibility()));
    if (!target?.checkVisibility()) return 'it is not shown';
    if (target.disabled) return 'it is disabled';
    target.scrollIntoView({ block: 'nearest' });
    const { x, y, width, height } = target.getBoundingClientRect();
    const topmost = document.elementFromPoint(x + width / 2, y + height / 2);
    if (!target.contains(topmost)) return `it is covered by ${topmost?.cloneNode().outerHTML}`;
    target.focus({ focusVisible: false });
    target.click();
"""


class WebDriverError(Exception):
    pass


class Browser:
    """A browser window that closes at the end of the `with` block."""

    def __init__(self, port, *arguments):
        self.port = port
        self.arguments = arguments
        self.session = ""

    def __enter__(self):
        self.directory = tempfile.TemporaryDirectory(prefix="vik-page-", ignore_cleanup_errors=True)
        # A separate process group, so that the browser can be killed even if the driver leaves it running.
        self.driver = subprocess.Popen(
            ["chromedriver", f"--port={self.port}"], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL, start_new_session=True, env={**os.environ, "TMPDIR": self.directory.name})
        try:
            self._start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        try:
            if self.session:
                self.command("DELETE", "")
        except (OSError, WebDriverError):
            pass
        os.killpg(self.driver.pid, signal.SIGKILL)
        self.driver.wait()
        self.directory.cleanup()

    def _start(self):
        deadline = time.monotonic() + 30
        while True:
            try:
                self._request("GET", "/status")
                break
            except OSError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        arguments = ["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage",
                     f"--user-data-dir={self.directory.name}/profile", *self.arguments]
        answer = self._request("POST", "/session", {"capabilities": {"alwaysMatch": {
            "goog:chromeOptions": {"args": arguments}, "goog:loggingPrefs": {"browser": "ALL"},
            "unhandledPromptBehavior": "ignore"}}})
        self.session = f"/session/{answer['sessionId']}"
        # Without a GPU, the page's animation takes a third of a core from the nodes.
        self._prefer_motion("reduce")

    def _prefer_motion(self, preference):
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-reduced-motion", "value": preference}])

    def _request(self, method, path, body=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            connection.request(method, path, None if body is None else json.dumps(body))
            value = json.loads(connection.getresponse().read())["value"]
        finally:
            connection.close()
        if isinstance(value, dict) and "error" in value:
            raise WebDriverError(value["message"].split("\n")[0])
        return value

    def command(self, method, path, body=None):
        return self._request(method, self.session + path, body)

    def open(self, url):
        self.command("POST", "/url", {"url": url})

    def run(self, script, *arguments):
        """Runs a function body in the page and returns its result, awaiting it if it is a promise."""
        return self.command("POST", "/execute/sync", {"script": script, "args": arguments})

    def _element(self, selector):
        found = self.command("POST", "/element", {"using": "css selector", "value": selector})
        return f"/element/{found[ELEMENT]}"

    def click(self, selector, label=None):
        """Clicks the first matching element, or the one whose text is `label`, as soon as a user could."""
        deadline = time.monotonic() + 30
        while obstacle := self.run(CLICK, selector, label):
            if time.monotonic() > deadline:
                target = selector if label is None else f"“{label}” in {selector}"
                raise WebDriverError(f"could not click {target} in 30 s: {obstacle}")
            time.sleep(0.05)

    def type(self, selector, text):
        """Replaces the contents of a field."""
        element = self._element(selector)
        self.command("POST", f"{element}/clear", {})
        self.command("POST", f"{element}/value", {"text": text})

    def press(self, keys):
        """Sends keys to the focused element."""
        deadline = time.monotonic() + 30
        while True:
            active = self.command("GET", "/element/active")
            try:
                self.command("POST", f"/element/{active[ELEMENT]}/value", {"text": keys})
                return
            except WebDriverError as error:
                # A list that is reloaded replaces the focused row. No key has been sent in that case.
                if "stale element" not in str(error) or time.monotonic() > deadline:
                    raise

    def accept_dialog(self):
        """Waits for the dialog, which may open only after a request."""
        deadline = time.monotonic() + 30
        while True:
            try:
                self.command("POST", "/alert/accept", {})
                return
            except WebDriverError as error:
                if "no such alert" not in str(error) or time.monotonic() > deadline:
                    raise
                time.sleep(0.05)

    def resize(self, width, height, is_phone=False, scale=1):
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=scale,
                      mobile=is_phone)

    def devtools(self, command, **parameters):
        return self.command("POST", "/goog/cdp/execute", {"cmd": command, "params": parameters})

    def screenshot(self, path):
        self._prefer_motion("no-preference")
        with open(path, "wb") as file:
            file.write(base64.b64decode(self.command("GET", "/screenshot")))
        self._prefer_motion("reduce")

    def complaints(self):
        """Script errors and security policy violations since the last call.

        Responses such as 412 also appear in the console, but are not errors in the page.
        """
        entries = self.command("POST", "/se/log", {"type": "browser"})
        return [entry["message"] for entry in entries if entry["level"] == "SEVERE" and entry["source"] != "network"]
