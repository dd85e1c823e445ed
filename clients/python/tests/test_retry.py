"""The rules of `Call`, on a clock that the tests move."""

import json
import os
import re
import zlib

import pytest

import vikdb
from vikdb._endpoint import Endpoint
from vikdb._messages import Request, Response
from vikdb._retry import MAX_REDIALS, Call
from vikdb._route import LABEL_COUNT, Route, label

A, B, C = (Endpoint("http", host, 80) for host in "abc")
READ = Request("GET", "/kv/YQ")
WRITE = Request("PUT", "/kv/YQ", is_write=True)


def start(request, route=None, timeout=10):
    return Call(request, route or Route([A, B, C]), now=0, timeout=timeout, max_silence=3)


def rejection(status, code, headers=None, **fields):
    body = {"success": False, "code": code, "error": code, **fields}
    return Response(status, headers or {}, json.dumps(body).encode())


def redirect(location):
    return rejection(307, "not_leader", {"location": location})


def test_endpoints_are_tried_in_turn_with_a_pause_after_each_round():
    call = start(READ)
    steps = []
    for _ in range(4):
        steps.append((call.pause(0) > 0, call.begin(0).endpoint))
        call.fail("refused", 0, was_sent=False)
    assert steps == [(False, A), (False, B), (False, C), (True, A)]


def test_a_silent_node_leaves_time_for_the_others_and_the_next_gets_longer():
    call = start(READ, timeout=4)
    assert call.begin(0).silence == 1
    call.fail("silent", 1, was_sent=True)
    assert call.begin(1).silence == 2


def test_all_attempts_at_a_write_have_one_idempotency_key_and_no_other_write_has_it():
    call = start(WRITE)
    first = call.begin(0).headers["Idempotency-Key"]
    call.fail("reset", 0, was_sent=True)
    assert call.begin(0).headers["Idempotency-Key"] == first
    assert start(WRITE).begin(0).headers["Idempotency-Key"] != first


@pytest.mark.parametrize(
    "request_, was_sent, outcome",
    [(WRITE, True, "unknown"), (WRITE, False, "not_applied"), (READ, True, "not_applied")],
)
def test_the_outcome_is_unknown_only_if_a_write_was_sent(request_, was_sent, outcome):
    call = start(request_)
    call.begin(0)
    call.fail("reset", 1, was_sent=was_sent)
    with pytest.raises(vikdb.Unavailable) as caught:
        call.begin(10)
    assert caught.value.outcome == outcome


@pytest.mark.parametrize(
    "status, code, outcome",
    [(412, "precondition_failed", "not_applied"), (413, "too_large", "unknown"), (401, "unauthorized", "unknown")],
)
def test_only_a_verdict_from_the_log_settles_an_earlier_attempt(status, code, outcome):
    call = start(WRITE)
    call.begin(0)
    call.accept(rejection(503, "outcome_unknown", outcome="unknown"), 0)
    call.begin(0)
    with pytest.raises(vikdb.Error) as caught:
        call.accept(rejection(status, code, outcome="not_applied"), 0)
    assert caught.value.outcome == outcome


def test_a_redirect_to_an_endpoint_is_followed_and_remembered():
    route = Route([A, B, C])
    call = start(WRITE, route)
    call.begin(0)
    call.accept(redirect("http://c/kv/YQ"), 0)
    assert call.begin(0).endpoint == C
    assert start(WRITE, route).begin(0).endpoint == C


@pytest.mark.parametrize("location", ["http://elsewhere/kv/YQ", "https://c:80/kv/YQ", "http://a/kv/YQ", "http://["])
def test_any_other_redirect_makes_the_follower_forward(location):
    call = start(WRITE)
    assert call.begin(0).target.endswith("?forward=false")
    call.accept(redirect(location), 0)
    attempt = call.begin(0)
    assert attempt.endpoint == A
    assert attempt.target.endswith("?forward=true")


def test_a_write_keeps_its_idempotency_key_when_the_cluster_has_no_room_for_it():
    call = start(WRITE)
    key = call.begin(0).headers["Idempotency-Key"]
    call.accept(rejection(429, "too_many_idempotency_keys", outcome="not_applied"), 0)
    assert call.begin(0).headers["Idempotency-Key"] == key


def write_in_slot(response=None):
    """Returns the id, number and tail of its key."""
    call = start(WRITE)
    key = call.begin(0).headers["Idempotency-Key"]
    if response:
        with pytest.raises(vikdb.Error) as caught:
            call.accept(response, 0)
        assert caught.value.outcome == "unknown"
    call.end()
    return re.fullmatch(r"slot\.([0-9a-f]{32})\.(\d+)\.([0-9a-f]{16})", key).groups()


def test_writes_share_a_slot_until_another_process_has_used_it():
    first = write_in_slot()
    second = write_in_slot(rejection(410, "idempotency_key_superseded", outcome="unknown"))
    assert (second[0], int(second[1])) == (first[0], int(first[1]) + 1)
    assert second[2] != first[2]
    assert write_in_slot()[0] != first[0]


def test_a_forked_child_has_slots_of_its_own(monkeypatch):
    parent = write_in_slot()
    monkeypatch.setattr(os, "getpid", lambda: -1)
    assert write_in_slot()[0] != parent[0]


def test_a_write_is_not_sent_again_once_the_cluster_may_forget_it():
    call = start(WRITE, timeout=600)
    call.begin(10)
    call.fail("reset", 10, was_sent=True)
    call.begin(500)
    call.fail("refused", 500, was_sent=False)
    with pytest.raises(vikdb.Unavailable) as caught:
        call.begin(560)
    assert caught.value.outcome == "unknown"


def test_an_earlier_state_is_gone_only_once_every_node_was_asked():
    call = start(Request("GET", "/kv/YQ?at=1", reads_past=True))
    call.begin(0)
    call.accept(rejection(410, "gone"), 0)
    call.begin(0)
    call.fail("refused", 0, was_sent=False)
    call.begin(0)
    with pytest.raises(vikdb.Gone):
        call.accept(rejection(410, "gone"), 0)


def test_a_balancer_is_dialled_again_without_a_pause_before_an_earlier_state_is_gone():
    call = start(Request("GET", "/kv/YQ?at=1", reads_past=True, searches_balancer=True), Route([A]))
    assert not call.begin(0).needs_new_connection
    for _ in range(MAX_REDIALS):
        call.accept(rejection(410, "gone"), 0)
        assert call.pause(0) == 0
        assert call.begin(0).needs_new_connection
    with pytest.raises(vikdb.Gone):
        call.accept(rejection(410, "gone"), 0)


def test_the_final_error_prefers_a_nodes_own_explanation():
    call = start(READ)
    call.begin(0)
    call.accept(rejection(503, "no_leader"), 0)
    call.begin(0)
    call.fail("refused", 0, was_sent=False)
    with pytest.raises(vikdb.Unavailable, match="no_leader"):
        call.begin(10)


def test_a_node_that_was_silent_until_a_cancellation_is_not_tried_first_again():
    route = Route([A, B, C])
    call = start(READ, route)
    call.begin(0)
    call.abandon(0.5)
    assert start(READ, route).begin(1).endpoint == B


def cancel_after(route, began, seconds):
    call = start(READ, route, timeout=100)
    endpoint = call.begin(began).endpoint
    call.abandon(began + seconds)
    return endpoint


def test_brief_silences_add_up_unless_a_response_comes_between():
    route = Route([A, B, C])
    cancel_after(route, 0, 0.06)
    route.silence.note_response(0.06)
    assert [cancel_after(route, began, 0.06) for began in (0.06, 0.12, 0.18)] == [A, A, B]


def test_each_round_without_a_response_allows_the_nodes_another_second():
    route = Route([A, B, C])
    assert [cancel_after(route, step / 4, 0.25) for step in range(8)] == [A, B, C, A, A, A, A, B]
    route.silence.note_response(2)
    assert [cancel_after(route, began, 0.25) for began in (2, 3)] == [B, C]


@pytest.mark.parametrize("request_, endpoints", [(WRITE, [A, A]), (READ, [A, B, C, A])])
def test_after_429_a_write_waits_at_its_node_and_a_read_first_tries_the_others(request_, endpoints):
    call = start(request_)
    for endpoint in endpoints[:-1]:
        assert (call.pause(0), call.begin(0).endpoint) == (0, endpoint)
        call.accept(rejection(429, "overloaded", {"retry-after": "1"}), 0)
    assert call.pause(0) > 1
    assert call.begin(1).endpoint == endpoints[-1]


def test_a_lack_of_descriptors_is_not_held_against_the_node():
    route = Route([A, B, C])
    call = start(READ, route)
    call.begin(0)
    call.postpone("too many open files")
    assert call.pause(0) > 0
    assert call.begin(0).endpoint == A
    assert route == Route([A, B, C])


@pytest.mark.parametrize("nodes", range(2, 8))
def test_the_attempts_at_a_proxy_reach_each_of_its_nodes_in_turn(nodes):
    call = start(READ, Route([A], turn=LABEL_COUNT - 2))
    reached = set()
    for _ in range(nodes):
        # This is how nginx chooses.
        reached.add((zlib.crc32(call.begin(0).headers["Vik-Route"].encode()) >> 16 & 0x7FFF) % nodes)
        call.fail("silent", 0, was_sent=True)
    assert len(reached) == nodes


def test_the_labels_are_those_of_the_swift_client():
    assert [label(number) for number in (0, 1, 419)] == ["71", "381", "726"]
