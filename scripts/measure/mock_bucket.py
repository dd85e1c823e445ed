"""An S3 bucket in memory, which lists a million names that would take hours to upload to a real server.

It checks no signatures, and has no multipart uploads.
"""
import bisect
import contextlib
import hashlib
import http.server
import threading
import urllib.parse
from collections.abc import Iterator

BUCKET = "bucket"
PAGE_NAMES = 1000
# Sorts after every character of an archive's names.
HIGHEST = "~"
MODIFIED = "<LastModified>2026-01-01T00:00:00.000Z</LastModified>"


class MockBucket(http.server.ThreadingHTTPServer):
    """A context manager that serves until it exits."""

    def __init__(self, files: dict[str, bytes]) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.files = files
        self.names = sorted(files)
        self.listings = 0

    def __enter__(self) -> "MockBucket":
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def store(self, name: str, content: bytes) -> None:
        if name not in self.files:
            bisect.insort(self.names, name)
        self.files[name] = content

    def remove(self, name: str) -> None:
        if self.files.pop(name, None) is not None:
            self.names.remove(name)

    def entries(self, prefix: str, after: str, has_folders: bool) -> Iterator[tuple[str, str]]:
        """Yields the XML of each file or folder, and the marker that continues after it."""
        position = max(bisect.bisect_left(self.names, prefix), bisect.bisect_right(self.names, after))
        while position < len(self.names) and self.names[position].startswith(prefix):
            name = self.names[position]
            slash = name.find("/", len(prefix)) if has_folders else -1
            if slash < 0:
                marker = name
                yield f"<Contents><Key>{name}</Key>{MODIFIED}<Size>{len(self.files[name])}</Size></Contents>", marker
            else:
                folder = name[:slash + 1]
                marker = folder + HIGHEST
                yield f"<CommonPrefixes><Prefix>{folder}</Prefix></CommonPrefixes>", marker
            position = bisect.bisect_right(self.names, marker)

    def listing(self, query: dict[str, str]) -> str:
        """Answers both versions of ListObjects."""
        self.listings += 1
        after = query.get("continuation-token") or query.get("marker", "")
        entries = self.entries(query.get("prefix", ""), after, has_folders=bool(query.get("delimiter")))
        page = [entry for _, entry in zip(range(PAGE_NAMES), entries, strict=False)]
        end = "<IsTruncated>false</IsTruncated>"
        if next(entries, None):
            marker = page[-1][1]
            end = (f"<IsTruncated>true</IsTruncated><NextMarker>{marker}</NextMarker>"
                   f"<NextContinuationToken>{marker}</NextContinuationToken>")
        return f"<ListBucketResult>{end}{''.join(text for text, _ in page)}</ListBucketResult>"


def name_in(path: str) -> str:
    """Empty for the bucket itself."""
    return urllib.parse.unquote(urllib.parse.urlsplit(path).path).lstrip("/").partition("/")[2]


def entity_tag(content: bytes) -> dict[str, str]:
    return {"ETag": f'"{hashlib.md5(content).hexdigest()}"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: MockBucket

    def log_message(self, *_: object, **__: object) -> None:
        pass

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):
            super().handle()

    def respond(self, status: int, body: bytes = b"", headers: dict[str, str] | None = None) -> None:
        self.send_response(status)
        for name, value in (headers or {}).items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def do_GET(self) -> None:
        name = name_in(self.path)
        if not name:
            query = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(self.path).query))
            self.respond(200, self.server.listing(query).encode())
        elif name in self.server.files:
            self.send_file(self.server.files[name])
        else:
            self.respond(404)

    do_HEAD = do_GET

    def send_file(self, content: bytes) -> None:
        if "Range" not in self.headers:
            self.respond(200, content, entity_tag(content))
            return
        first, last = self.headers["Range"].removeprefix("bytes=").split("-")
        part = content[int(first):int(last or len(content)) + 1]
        span = f"bytes {first}-{int(first) + len(part) - 1}/{len(content)}"
        self.respond(206, part, entity_tag(content) | {"Content-Range": span})

    def do_PUT(self) -> None:
        name = name_in(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        source = self.headers["X-Amz-Copy-Source"]
        content = self.server.files[name_in(source)] if source else body
        if name:
            self.server.store(name, content)
        self.respond(200, b"<CopyObjectResult></CopyObjectResult>" if source else b"", entity_tag(content))

    def do_DELETE(self) -> None:
        self.server.remove(name_in(self.path))
        self.respond(204)
