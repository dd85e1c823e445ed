"""The rules of `Schedule`, against a simulated cluster on a clock that the tests move."""

import math
import random

import pytest

from vikdb._keeper import RENEWALS
from vikdb._schedule import GIVE_UP, MAX_BATCHES, Claim, Schedule

TTL = 30
SILENCE = 3


def make_claims(count, seed=0):
    generator = random.Random(seed)
    return [Claim(number, TTL, -generator.uniform(0, TTL / 3), RENEWALS) for number in range(count)]


def simulate(claims, respond, seconds=2 * TTL):
    """`respond` takes the subjects and the time, and returns a delay and whether it accepts. Returns all batches."""
    schedule = Schedule()
    responses = {}
    now = 0

    def next_event(batch):
        delay, _ = responses[batch]
        return batch.sent + (delay if batch.is_stalled else min(delay, SILENCE))

    while now < seconds:
        wake_at = schedule.advance(set(claims), now)
        assert len(schedule.batches) <= 2 * MAX_BATCHES
        for batch in schedule.batches:
            if batch not in responses:
                responses[batch] = respond({claim.subject for claim in batch.claims}, now)
        now = min([wake_at, *map(next_event, schedule.batches)])
        for batch in [batch for batch in schedule.batches if next_event(batch) <= now]:
            delay, accepts = responses[batch]
            if now < batch.sent + delay:
                schedule.stall(batch, now)
            elif accepts:
                schedule.finish(batch, dict.fromkeys(batch.claims), now)
            else:
                schedule.fail(batch, now, splits=True, denial="forbidden")
    return list(responses)


def lost(claims):
    return {claim.subject for claim in claims if claim.loss}


def test_claims_of_any_age_need_at_most_two_requests_per_interval():
    claims = make_claims(1000)
    assert len(simulate(claims, lambda *_: (0.01, True))) <= 12
    assert not lost(claims)


@pytest.mark.parametrize("seed", range(10))
def test_forbidden_claims_do_not_cost_the_others(seed):
    generator = random.Random(seed)
    claims = make_claims(generator.choice([2, 9, 200]), seed)
    forbidden = set(generator.sample(range(len(claims)), generator.randrange(1, len(claims))))
    simulate(claims, lambda subjects, _: (0.02, forbidden.isdisjoint(subjects)))
    assert lost(claims) == forbidden
    assert all("forbidden" in claims[number].loss for number in forbidden)


@pytest.mark.parametrize("count", [2, 50, 500])
def test_a_claim_that_makes_its_requests_hang_does_not_cost_the_others(count):
    claims = make_claims(count)
    simulate(claims, lambda subjects, _: (math.inf if 1 in subjects else 0.01, True))
    assert lost(claims) == {1}


def test_batches_shrink_to_what_the_node_accepts():
    claims = make_claims(300)
    simulate(claims, lambda subjects, _: (0.01, len(subjects) <= 3))
    assert not lost(claims)


@pytest.mark.parametrize("count", [1, 50, 500])
def test_slow_responses_count_although_their_requests_were_sent_again(count):
    claims = make_claims(count)
    simulate(claims, lambda *_: (10, True), seconds=10 * TTL)
    assert not lost(claims)


@pytest.mark.parametrize("count", [1, 50, 500])
def test_claims_outlast_requests_that_never_get_a_response(count):
    claims = make_claims(count)
    simulate(claims, lambda _, now: (math.inf if now < 10 else 0.01, True))
    assert not lost(claims)


def test_a_response_after_the_deadline_does_not_revive_a_claim():
    claim = Claim(1, TTL, 0, RENEWALS)
    schedule = Schedule()
    assert schedule.advance({claim}, 11) == GIVE_UP * TTL
    schedule.finish(schedule.batches[0], {claim: None}, GIVE_UP * TTL)
    assert claim.loss
    assert claim.confirmed_at == 0


def test_a_request_from_before_a_doubt_does_not_settle_it():
    claim = Claim(1, TTL, 0, RENEWALS)
    schedule = Schedule()
    schedule.advance({claim}, 11)
    claim.doubt(12)
    schedule.finish(schedule.batches[0], {claim: None}, 13)
    schedule.advance({claim}, 13)
    assert [batch.sent for batch in schedule.batches] == [13]
