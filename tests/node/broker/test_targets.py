"""Authorities and paths, checked against the ways in which upstreams read them."""

import posixpath
import re
from contextlib import suppress
from urllib.parse import unquote

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from strongroom_node.broker import limits
from strongroom_node.broker.errors import RelayFailed
from strongroom_node.broker.targets import Authority, PathPattern, parse_authority, parse_path, select_pattern

PIECES = ["/", "/", "a", "b", "A", ".", "..", "%2e", "%252E", "%2f", "%5c", "\\", ";", ";x", "%3b", "%61", "%", "%25"]
PATHS = st.lists(st.sampled_from(PIECES), max_size=8).map(lambda pieces: "/" + "".join(pieces))
PATTERNS = st.sets(st.builds(PathPattern, st.sampled_from(["/", "/a", "/a/", "/a/b", "/a/b/", "/b/"]), st.booleans()))


def read_leniently(path):
    """Return a path's segments as an upstream reads them that has every known leniency."""
    while unquote(path) != path:
        path = unquote(path)
    return [segment.partition(";")[0] for segment in re.split(r"[/\\]", path.lower())]


@pytest.mark.parametrize(
    ("text", "authority", "formatted"),
    [
        ("API.Example.test.", Authority("api.example.test", 443), "api.example.test"),
        ("a_b:0443", Authority("a_b", 443), "a_b"),
        ("a:65535", Authority("a", 65535), "a:65535"),
        ("[::1]:8", Authority("::1", 8), "[::1]:8"),
        ("[::1]", Authority("::1", 443), "[::1]"),
    ],
)
def test_authority_is_normalized(text, authority, formatted):
    assert parse_authority(text, 443) == authority
    assert str(authority) == formatted


@pytest.mark.parametrize(
    "text",
    [
        "",
        ".",
        "a..",
        ".a",
        "a..b",
        "a:",
        "a:0",
        "a:65536",
        "a:+1",
        "a:١",
        "é",
        "a b",
        "a\n",
        "a@b",
        "a/",
        "*.a",
        "::1",
        "[1.2.3.4]",
        "[:::]",
        "[::1%eth0]",
        "a" * 64,
        "a." * 200,
    ],
)
def test_invalid_authority_is_rejected(text):
    assert parse_authority(text, 443) is None


def test_port_is_required_without_a_default():
    assert parse_authority("a") is None


@given(st.text("aA.:[]1-", max_size=10))
def test_parsed_authority_is_what_its_formatted_forms_mean(text):
    if authority := parse_authority(text, 443):
        assert parse_authority(str(authority), 443) == parse_authority(authority.with_port) == authority


@given(PATHS)
def test_path_is_rejected_exactly_if_an_upstream_could_read_a_dot_segment_or_a_host(path):
    is_unsafe = path.startswith(("//", "/\\")) or not {".", ".."}.isdisjoint(read_leniently(path))
    try:
        assert parse_path(path + "?/../") == path
    except RelayFailed as error:
        assume("encoded more than" not in str(error))
        assert is_unsafe
    else:
        assert not is_unsafe


@pytest.mark.parametrize(
    "path", ["/..%00", "/..%20/", "/.%09./", "/..%3fa", "/..%23", "/%2525252561", "/%" + "25" * 30000]
)
def test_dot_segment_with_ignored_characters_and_deep_encoding_are_rejected(path):
    with pytest.raises(RelayFailed):
        parse_path(path)


@pytest.mark.parametrize("escape", ["%", "%41"])
def test_percent_signs_are_limited_in_the_path_but_not_in_the_query(escape):
    path = "/" + escape * limits.PATH_ESCAPES_MAX
    assert parse_path(f"{path}?{escape}") == path
    with pytest.raises(RelayFailed, match="percent signs"):
        parse_path(path + escape)


@given(PATTERNS, PATHS)
def test_selected_pattern_matches_the_path_as_written_and_as_an_upstream_resolves_it(patterns, path):
    def select_longest(text):
        matching = [each for each in patterns if text == each.path or (each.is_prefix and text.startswith(each.path))]
        return max(matching, key=lambda each: (len(each.path), not each.is_prefix), default=None)

    with suppress(RelayFailed):
        selected = select_pattern(patterns, parse_path(path))
        assert selected == select_longest(path)
        segments = read_leniently(path)
        resolved = posixpath.normpath("/" + "/".join(filter(None, segments)))
        resolved += "/" if not segments[-1] and resolved != "/" else ""
        assert selected is None or select_longest(resolved) == selected


@given(PATTERNS, st.sampled_from(["/", "/a", "/a/b", "/a/b/c", "/ab", "/b/c", "/c", "/c/"]))
def test_plain_path_is_never_ambiguous(patterns, path):
    patterns = {pattern for pattern in patterns if pattern.is_prefix or not pattern.path.endswith("/")}
    select_pattern(patterns, path)


def test_prefix_ends_at_its_last_byte_and_an_exact_path_allows_no_trailing_slash():
    everything, shop, user = PathPattern("/", True), PathPattern("/shop/", True), PathPattern("/user", False)
    assert [select_pattern([shop, user], path) for path in ("/shop", "/shopping/", "/user/", "/users")] == [None] * 4
    with pytest.raises(RelayFailed, match="another service"):
        select_pattern([everything, user], "/user/")
    assert select_pattern([everything, shop, user], "/users/") == everything


def test_exact_path_with_a_trailing_slash_wins_against_its_prefix():
    collection, members = PathPattern("/orders/", False), PathPattern("/orders/", True)
    assert [select_pattern([members, collection], path) for path in ("/orders/", "/orders/1")] == [collection, members]


@pytest.mark.parametrize(
    "path",
    [
        *("/;%2fx/admin/a", "/;\\x/admin/a", "/;%5cx/admin/a", "/%3b%252fx/admin/a", "/%2525253b%5cx/admin/a"),
        *("/keys;%2fa", "/keys%3fa", "/keys%23", "/keys%00", "/keys/%3f"),
    ],
)
def test_parameter_with_a_slash_or_an_encoded_end_does_not_evade_a_longer_pattern(path):
    everything = PathPattern("/", True)
    assert select_pattern([everything, PathPattern("/other/", True)], parse_path(path)) == everything
    with pytest.raises(RelayFailed, match="another service"):
        select_pattern([everything, PathPattern("/admin/", True), PathPattern("/keys", False)], path)


@pytest.mark.parametrize(
    "dots",
    [
        "%u2025",
        "%c0%ae%C0%AE",
        "%e0%80%ae.",
        "%f0%80%80%ae.",
        "%c0%25ae.",
        "%u002e%U002E",
        "%25u002e.",
        "%ef%bc%8e%uff0e",
    ],
)
@pytest.mark.parametrize("slash", ["/", "%c0%af", "%c1%9c", "%u002f", "%ef%bc%8f"])
def test_dot_segment_in_a_legacy_encoding_is_rejected(dots, slash):
    with pytest.raises(RelayFailed, match="segment"):
        parse_path(f"/a{slash}{dots}/b")


@pytest.mark.parametrize("path", ["/%u0061dmin/a", "/%c1%a1dmin/a", "/%ef%bd%81dmin/a", "/key%c5%bf"])
def test_legacy_encoding_does_not_evade_a_longer_pattern(path):
    with pytest.raises(RelayFailed, match="another service"):
        select_pattern([PathPattern("/", True), PathPattern("/admin/", True), PathPattern("/keys", False)], path)


@pytest.mark.parametrize("path", ["/%c3%a9", "/%c0%ae%c0%ae.txt", "/%c0%e0/%ff", "/%ud800", "/%e2%80%a6/", "/100%u"])
def test_other_text_in_any_encoding_is_accepted(path):
    assert select_pattern([PathPattern("/", True), PathPattern("/a/", True)], parse_path(path)).path == "/"
