"""Rate-limit buckets against a reference model, and the selection of the most specific quota."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.quotas.bucket import TABLE_BYTES, RateLimit, RateLimitBuckets, RateLimits


def test_requests_above_the_rate_are_rejected_per_client_until_the_next_window():
    rule = RateLimit(name="q", rate=2.0, interval=60.0)
    buckets = RateLimitBuckets()
    assert [buckets.count_request(rule, "10.0.0.1", 0.0).allowed for _ in range(3)] == [True, True, False]
    assert buckets.count_request(rule, "10.0.0.2", 0.0).allowed
    assert buckets.count_request(rule, "10.0.0.1", 60.0).allowed


def test_processes_that_share_a_bucket_table_share_one_rate_limit():
    rule, table = RateLimit(name="q", rate=2.0, interval=60.0), bytearray(TABLE_BYTES)
    first, second, other_key = (
        RateLimitBuckets(table, b"k"),
        RateLimitBuckets(table, b"k"),
        RateLimitBuckets(table, b"other"),
    )
    assert [buckets.count_request(rule, "a", 0.0).allowed for buckets in (first, second, first, second)] == [
        True,
        True,
        False,
        False,
    ]
    assert other_key.count_request(rule, "a", 0.0).allowed


def test_client_that_exceeds_the_rate_is_rejected_until_block_interval_elapses():
    rule = RateLimit(name="q", rate=1.0, interval=1.0, block_interval=30.0)
    buckets = RateLimitBuckets()
    assert buckets.count_request(rule, "c", 0.0).allowed
    rejected = buckets.count_request(rule, "c", 0.5)
    assert (rejected.allowed, rejected.retry_after_seconds) == (False, 30.0)
    assert not buckets.count_request(rule, "c", 20.0).allowed
    assert buckets.count_request(rule, "c", 31.0).allowed


@pytest.mark.integration
@given(st.lists(st.floats(0, 5), max_size=60), st.integers(1, 5))
def test_window_never_allows_more_than_the_rate(gaps, rate):
    rule, buckets, now = RateLimit(name="q", rate=float(rate), interval=3.0), RateLimitBuckets(), 0.0
    start, used = None, 0
    for gap in gaps:
        now += gap
        if start is None or now >= start + 3.0:
            start, used = now, 0
        allowed = buckets.count_request(rule, "c", now).allowed
        assert allowed == (used < rate)
        used += allowed


@pytest.mark.parametrize("names", ["ab", "ba"])
def test_quota_whose_name_sorts_first_applies_if_two_have_the_same_path(names):
    rules = {name: RateLimit(name=name, rate=1.0, path="secret/a*") for name in names}
    limits = RateLimits(rules.values())
    for name in "ab":
        assert limits.find_most_specific("secret/app") == rules[name]
        limits.remove(rules[name])
    assert limits.find_most_specific("secret/app") is None


def test_quota_with_the_longest_matching_path_applies():
    rules = [
        RateLimit(name="all", rate=1),
        RateLimit(name="mount", rate=1, path="kv/"),
        RateLimit(name="glob", rate=1, path="kv/team*"),
        RateLimit(name="exact", rate=1, path="kv/team/x"),
    ]
    names = [
        RateLimits(rules).find_most_specific(path).name for path in ("sys/mounts", "kv/a", "kv/team/y", "kv/team/x")
    ]
    assert names == ["all", "mount", "glob", "exact"]
    assert RateLimits(rules[1:]).find_most_specific("sys/mounts") is None


def test_a_clock_that_goes_backwards_starts_a_new_window():
    rule, buckets = RateLimit(name="q", rate=1.0, interval=60.0), RateLimitBuckets()
    assert buckets.count_request(rule, "c", 1000.0).allowed
    assert buckets.count_request(rule, "c", 0.0).allowed


_PATHS = st.lists(st.sampled_from(["a", "b", "ab", ""]), min_size=1, max_size=4).map("/".join)


@pytest.mark.integration
@given(
    st.lists(st.builds(lambda path, end: path + end, _PATHS, st.sampled_from(["", "/", "*", "/*"])), max_size=8), _PATHS
)
def test_most_specific_quota_has_the_highest_rank(written, path):
    rules = [RateLimit(name=str(number), rate=1.0, path=text) for number, text in enumerate(dict.fromkeys(written))]
    selected = RateLimits(rules).find_most_specific(path)
    matching = [rule for rule in rules if rule.rank_match(path) >= 0]
    assert (selected is None) == (not matching)
    if selected is not None:
        assert selected.rank_match(path) == max(rule.rank_match(path) for rule in matching)


def test_fractional_rate_is_rounded_down_and_quotas_count_separately():
    first, second = (RateLimit(name=name, rate=2.5, interval=60.0) for name in "ab")
    buckets = RateLimitBuckets()
    for rule in (first, second):
        assert [buckets.count_request(rule, "c", now).allowed for now in (0.0, 1.0, 59.9)] == [True, True, False]


_RULES = st.builds(
    RateLimit,
    name=st.sampled_from("abcd"),
    rate=st.just(1.0),
    path=st.sampled_from(["", "a/", "a*", "a/b*", "a/c*", "a/b"]),
    role=st.sampled_from(["", "r", "R"]),
)


@pytest.mark.integration
@given(st.lists(st.tuples(_RULES, st.booleans()), max_size=12))
def test_incrementally_updated_quota_index_equals_a_rebuilt_one(changes):
    limits, rules = RateLimits(), {}
    for rule, is_deleted in changes:
        if rule.name in rules:
            limits.remove(rules.pop(rule.name))
        if not is_deleted:
            rules[rule.name] = rule
            limits.add(rule)
    rebuilt = RateLimits(reversed(rules.values()))
    assert limits.has_roles == any(rule.role for rule in rules.values())
    for path in ("x", "ab", "a/b", "a/bc", "a/cd"):
        for role in ("", "r"):
            assert limits.find_most_specific(path, role) == rebuilt.find_most_specific(path, role)
