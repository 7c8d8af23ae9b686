"""Flag parsing with the syntax of Go's `flag` package."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_client.common.durations import HOUR
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.flags import Flag, parse_flags

FLAGS = (
    Flag("field", ""),
    Flag("force", "", kind="bool", aliases=("f",)),
    Flag("limit", "", kind="int", default="-1"),
    Flag("count", "", kind="uint"),
    Flag("ttl", "", kind="duration"),
    Flag("policy", "", kind="strings"),
    Flag("metadata", "", kind="key=value"),
    Flag("format", "", default="table", variable="FORMAT"),
    Flag("required", "", kind="*bool"),
)


def parse(*words: str, **environment: str):
    return parse_flags(FLAGS, words, environment)


@pytest.mark.parametrize("words", [["-field=x"], ["--field=x"], ["-field", "x"], ["--field", "x"]])
def test_flag_accepts_one_or_two_dashes_and_a_separate_value(words: list[str]) -> None:
    parsed = parse(*words, "path")
    assert parsed.flags.get_string("field") == "x"
    assert parsed.arguments == ["path"]


@pytest.mark.parametrize(("word", "value"), [("-f", True), ("-force", True), ("-f=false", False), ("--force=0", False)])
def test_boolean_flag_does_not_consume_the_next_argument(word: str, value: bool) -> None:
    parsed = parse(word, "path")
    assert parsed.flags.get_bool("force") is value
    assert parsed.flags.is_provided("force")
    assert parsed.arguments == ["path"]


def test_flags_are_parsed_after_positional_arguments() -> None:
    parsed = parse("path", "-field", "x", "a=b", "-f")
    assert parsed.flags.get_string("field") == "x"
    assert parsed.flags.get_bool("force")
    assert parsed.arguments == ["path", "a=b"]


@pytest.mark.parametrize(
    ("word", "message"),
    [
        ("-feild=s3cret", 'not defined: -feild\nDid you mean -field\\? To pass .* put "--" before it'),
        ("--x=s3cret", "not defined: -x\nTo pass"),
        ("\u2013field=s3cret", "typographic dash. Write -field,"),
        ("\u2014f", "typographic dash. Write -f,"),
        ("\u2013wrap_ttl=s3cret", "typographic dash. Write -wrap_ttl,"),
        ("\u2011wrap\u2011ttl=s3cret", "typographic dash. Write -wrap-ttl,"),
        ("\u2013-cas=s3cret", "typographic dash. Write -cas,"),
    ],
)
def test_mistyped_flag_after_a_positional_argument_is_rejected(word: str, message: str) -> None:
    with pytest.raises(UsageFailed, match=message) as raised:
        parse("path", word)
    assert "s3cret" not in str(raised.value)
    assert parse("path", "--", word).arguments == ["path", word]


@pytest.mark.parametrize("word", ["-", "", "x\u2013y=\u2013", "xfield=1"])
def test_word_that_is_no_flag_is_a_positional_argument(word: str) -> None:
    assert parse("path", word).arguments == ["path", word]


def test_map_flag_may_repeat_a_key_only_with_the_same_value() -> None:
    assert parse("-metadata=a=1", "-metadata=a=1").flags.get_pairs("metadata") == {"a": "1"}
    with pytest.raises(UsageFailed, match='-metadata has two values for the key "a"'):
        parse("-metadata=a=1", "-metadata=a=2")


def test_double_dash_ends_flag_parsing() -> None:
    assert parse("-f", "--", "-field=x", "--").arguments == ["-field=x", "--"]


def test_single_dash_is_a_positional_argument() -> None:
    assert parse("-", "-f").arguments == ["-"]


def test_flag_value_may_start_with_a_dash() -> None:
    parsed = parse("-limit", "-5", "-field", "-f")
    assert parsed.flags.get_int("limit") == -5
    assert parsed.flags.get_string("field") == "-f"
    assert not parsed.flags.get_bool("force")


def test_repeated_list_and_map_flags_accumulate_and_the_last_string_flag_wins() -> None:
    flags = parse("-policy=a", "-policy", "b,c", "-metadata=a=b=c", "-metadata=d=", "-field=1", "-field=2").flags
    assert flags.get_list("policy") == ["a", "b,c"]
    assert flags.get_pairs("metadata") == {"a": "b=c", "d": ""}
    assert flags.get_string("field") == "2"


def test_flag_overrides_the_environment_which_overrides_the_default() -> None:
    assert parse().flags.get_int("limit") == -1
    assert parse().flags.get_string("format") == "table"
    assert parse(VAULT_FORMAT="json").flags.get_string("format") == "json"
    assert parse(VAULT_FORMAT="json", BAO_FORMAT="yaml").flags.get_string("format") == "yaml"
    assert parse("-format=raw", VAULT_FORMAT="json").flags.get_string("format") == "raw"
    assert not parse(VAULT_FORMAT="json").flags.is_provided("format")


def test_duration_flag_accepts_units_and_seconds() -> None:
    assert parse("-ttl=1h").flags.get_int("ttl") == HOUR
    assert parse("-ttl=3600").flags.get_int("ttl") == HOUR


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["-nope"], "flag provided but not defined: -nope"),
        (["--nope=1"], "flag provided but not defined: -nope"),
        (["---field=x"], "bad flag syntax: ---field=x"),
        (["-=x"], "bad flag syntax: -=x"),
        (["-field"], "flag needs an argument: -field"),
        (["-limit=x"], 'invalid value "x" for flag -limit: strconv.ParseInt: parsing "x": invalid syntax'),
        (["-limit=٣"], 'invalid value "٣" for flag -limit: strconv.ParseInt: parsing "٣": invalid syntax'),
        (["-count=-1"], 'invalid value "-1" for flag -count: strconv.ParseUint: parsing "-1": invalid syntax'),
        (["-limit=99999999999999999999"], "value out of range"),
        (["-force=yes"], 'invalid boolean value "yes" for -force'),
        (["-ttl=soon"], 'invalid value "soon" for flag -ttl: time: invalid duration "soon"'),
        (["-metadata=a"], 'invalid value "a" for flag -metadata: missing = in KV pair: a'),
    ],
)
def test_invalid_flag_is_rejected_with_the_same_message_as_in_go(words: list[str], message: str) -> None:
    with pytest.raises(UsageFailed) as raised:
        parse(*words)
    assert message in str(raised.value)
    assert raised.value.code == 1


def test_repr_hides_values() -> None:
    assert "hidden" not in repr(parse("-field=hidden").flags)


@pytest.mark.integration
@given(st.lists(st.text(min_size=1).filter(lambda word: not word.startswith("-"))))
def test_words_without_dashes_are_arguments(words: list[str]) -> None:
    assert parse(*words).arguments == words


@pytest.mark.integration
@given(st.lists(st.text()))
def test_arbitrary_arguments_raise_only_usage_errors(words: list[str]) -> None:
    with contextlib.suppress(UsageFailed):
        parse(*words)
