import io
from pathlib import Path

import pytest
from support.fakes.vault import FakeVault

from strongroom_node.cli.data_input import parse_data, parse_strings
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.streams import Streams


def parse(*arguments: str, stdin: bytes = b"") -> dict[str, object]:
    return parse_data(arguments, Streams(io.BytesIO(stdin), io.StringIO(), io.StringIO()))


def test_pairs() -> None:
    assert parse("a=b", "c=", "d=e=f", "a=2", "", "a=3") == {"a": ["b", "2", "3"], "c": "", "d": "e=f"}


def test_files_and_standard_input(tmp_path: Path) -> None:
    path = tmp_path / "f"
    path.write_text('{"x": 1}\n')
    assert parse(f"a=@{path}") == {"a": '{"x": 1}\n'}
    assert parse(f"@{path}", "y=2") == {"x": 1, "y": "2"}
    assert parse("a=-", stdin=b"piped\n") == {"a": "piped\n"}
    assert parse("-", stdin=b'{"x": [1]}') == {"x": [1]}
    assert parse("a=\\@text", "b=\\x") == {"a": "@text", "b": "\\x"}


@pytest.mark.parametrize(
    ("argument", "stdin", "reason"),
    [
        ("a", b"", 'invalid key/value pair "a": format must be key=value'),
        ("-", b"", 'invalid key/value pair "-": EOF'),
        ("-", b"path", "invalid character 'p' looking for beginning of value"),
        ("-", b"[" * 100_000, "invalid character '['"),
        ("-", b"[1]", "the JSON is not an object"),
        ("-", b'{"a": 1,\n "b": 2,}', "line 2, column "),  # Python 3.13 changed the column and the wording
        ("-", b'{"a": 1,\n "b": 2, c}', "line 2, column 10: Expecting property name enclosed in double quotes"),
        ("-", b'{"a": NaN}', "NaN is no number in JSON"),
        ("a=@/nonexistent", b"", "error reading file: open /nonexistent: no such file or directory"),
    ],
)
def test_errors(argument: str, stdin: bytes, reason: str) -> None:
    with pytest.raises(UsageFailed) as failed:
        parse(argument, stdin=stdin)
    assert str(failed.value).startswith("Failed to parse K=V data: ")
    assert reason in str(failed.value)


@pytest.mark.parametrize("arguments", [("user=-", "password=-"), ("a=-", "-"), ("a=-", "b=c", "a=-")])
def test_standard_input_is_for_one_value(arguments: tuple[str, ...]) -> None:
    """Else the second one would be empty, and stored so."""
    with pytest.raises(UsageFailed, match=f'"{arguments[-1]}": standard input can be read once only'):
        parse(*arguments, stdin=b"piped")


def test_strings_only() -> None:
    streams = Streams(io.BytesIO(), io.StringIO(), io.StringIO())
    assert parse_strings(["a=b"], streams) == {"a": "b"}
    with pytest.raises(UsageFailed):
        parse_strings(["a=b", "a=c"], streams)


UMLAUT = "Grüße".encode("cp1252")


@pytest.mark.parametrize("content", [UMLAUT, "Grüße".encode("utf-16"), b"\xfe\xed\xfe\xed\x00\x00keystore"])
@pytest.mark.parametrize("words", [["write", "x"], ["patch", "x"], ["kv", "put", "x/a"], ["kv", "patch", "x/a"]])
def test_bytes_that_are_no_text_are_refused_before_anything_is_sent(
    strongroom, vault: FakeVault, tmp_path: Path, words: list[str], content: bytes
) -> None:
    path = tmp_path / "value"
    path.write_bytes(content)
    for given, stdin in ((f"k=@{path}", b""), ("k=-", content), ("-", b'{"k": "' + content + b'"}')):
        outcome = strongroom(*words, given, stdin=stdin)
        assert (outcome.code, outcome.out) == (1, "")
        assert f'"{given}"' in outcome.err
        assert "not UTF-" in outcome.err
        assert ("base64 -w0" in outcome.err) == (given != "-")
    assert vault.asked == []


def test_an_argument_of_another_encoding_is_refused(strongroom, vault: FakeVault) -> None:
    vault.answer("GET", "sys/internal/ui/mounts/x/a", {"data": {"path": "x/", "options": {"version": "2"}}})
    typed = UMLAUT.decode("utf-8", "surrogateescape")  # as Python hands over what a Latin-1 terminal sent
    for words in (
        ["write", "x", f"k={typed}"],
        ["kv", "put", "x/a", f"k={typed}"],
        ["kv", "patch", "x/a", f"k={typed}"],
    ):
        outcome = strongroom(*words)
        assert (outcome.code, outcome.out) == (1, "")
        assert outcome.err.startswith('The value of "k" is not UTF-8 and would be changed, so nothing was sent.')
    assert {asked.method for asked in vault.asked} == {"GET"}


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_json_may_say_how_it_is_encoded(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "d.json"
    path.write_bytes('{"a": "Grüße", "n": 1.10}\r\n'.encode(encoding))
    data = parse(f"@{path}")
    assert data["a"] == "Grüße"
    assert str(data["n"]) == "1.10"


@pytest.mark.parametrize(
    ("content", "told"),
    [
        (b"s3cret", ""),
        (b"s3cret\n", "ends with a newline"),
        (b"s3cret\r\n", "ends with a newline"),
        (b"\xef\xbb\xbfs3cret", "begins with a byte-order mark"),
        ("s3cret".encode("utf-16-le"), "has zero bytes"),
        (b"-----BEGIN X-----\nYQ==\n-----END X-----\n", ""),
        (b"ssh-ed25519 AAAA ann@example\n", ""),
        (b"ssh-secret\n", "ends with a newline"),
    ],
)
def test_what_nobody_sees_in_a_value_is_kept_and_told(tmp_path: Path, content: bytes, told: str) -> None:
    path = tmp_path / "value"
    path.write_bytes(content)
    for given, stdin in ((f"k=@{path}", b""), ("k=-", content)):
        streams = Streams(io.BytesIO(stdin), io.StringIO(), io.StringIO())
        assert parse_data([given], streams) == {"k": content.decode()}
        note = streams.stderr.getvalue()  # type: ignore[attr-defined]  # it is a StringIO
        assert (f'WARNING! The value of "k" {told}' in note) if told else note == ""
