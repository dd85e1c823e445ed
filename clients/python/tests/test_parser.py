import sys

import pytest

from vikdb._parser import MAX_HEAD_BYTES, ResponseParser

OK = b"HTTP/1.1 200 OK\r\n"
SIZED = OK + b"Content-Length: 2\r\n\r\nab"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n1\r\nb\r\n0\r\n"


def parse(data, size):
    """Feeds pieces of this size, and then the end of the connection, for as long as the response needs them."""
    parser, body = ResponseParser(), b""
    pieces = (data[start : start + size] for start in range(0, len(data), size))
    while not parser.is_complete:
        if parser.pieces:
            body += parser.pieces.popleft()
        else:
            parser.feed(next(pieces, b""))
    return parser, body


@pytest.mark.parametrize("size", [1, 7, 1000])
@pytest.mark.parametrize(
    "data, allows_another",
    [
        (SIZED, True),
        (CHUNKED + b"\r\n", True),
        (CHUNKED + b"ETag: trailer\r\n\r\n", True),
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nETag: hint\r\n\r\n" + SIZED, True),
        (OK + b"Connection: Close\r\nContent-Length: 2\r\n\r\nab", False),
        (SIZED.replace(b"1.1", b"1.0"), False),
        (OK + b"\r\nab", False),
    ],
)
def test_a_response_is_the_same_however_it_is_framed_and_split(data, allows_another, size):
    parser, body = parse(data, size)
    assert (parser.status, body, parser.allows_another) == (200, b"ab", allows_another)
    assert "etag" not in parser.headers


def test_a_response_that_is_not_modified_has_no_body():
    parser, body = parse(b"HTTP/1.1 304 Not Modified\r\nContent-Length: 2\r\nEmpty:\r\nETag: 7 \r\n\r\n", 1000)
    assert (parser.status, body, parser.allows_another) == (304, b"", True)
    assert parser.headers == {"content-length": "2", "empty": "", "etag": "7"}


@pytest.mark.parametrize("extra", [b"x", b"HT", b"HTTP/1.1 404 Not Found\r\nETag: 1\r\nContent-Length: 1\r\n\r\nc"])
def test_what_follows_a_response_changes_nothing_and_ends_the_connection(extra):
    parser, body = parse(SIZED + extra, 1000)
    assert (parser.status, parser.headers, body) == (200, {"content-length": "2"}, b"ab")
    assert not parser.allows_another


@pytest.mark.parametrize("data", [b"", OK, SIZED[:-1], CHUNKED[:-3], b"HTTP/1.1 100 Continue\r\n\r\n"])
def test_a_response_that_is_cut_short_is_an_error(data):
    with pytest.raises(ConnectionError, match="closed"):
        parse(data, 1000)


@pytest.mark.parametrize(
    "data",
    [
        b"SSH-2.0\r\n",
        OK + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\nab",
        OK + b"Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n",
        b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: h2c\r\n\r\n",
        CHUNKED[:-3] + b"z\r\n",
        OK + b"X: " + b"x" * MAX_HEAD_BYTES,
        CHUNKED + b"X: " + b"x" * 2 * MAX_HEAD_BYTES,
    ],
    ids=["foreign", "two lengths", "two framings", "upgrade", "bad chunk", "endless head", "endless trailer"],
)
def test_a_malformed_response_is_an_error(data):
    with pytest.raises(ConnectionError, match="not HTTP"):
        parse(data, 1000)


def test_httptools_runs_no_python_code_in_which_it_could_swallow_ctrl_c():
    callers = set()
    sys.setprofile(lambda frame, event, _: event == "call" and callers.add(frame.f_back.f_code.co_name))
    try:
        parse(CHUNKED + b"\r\n", 1000)
    finally:
        sys.setprofile(None)
    assert "feed" in callers
    assert "_parse" not in callers
