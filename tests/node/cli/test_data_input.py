import io
from pathlib import Path

import pytest
from support.fakes.vault import FakeVault

from strongroom_node.cli.data_input import parse_data, parse_strings
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.streams import Streams


def parse_arguments(*arguments: str, stdin: bytes = b"") -> dict[str, object]:
    return parse_data(arguments, Streams(io.BytesIO(stdin), io.StringIO(), io.StringIO()))


def test_key_value_pairs_are_parsed_and_repeated_keys_become_lists() -> None:
    assert parse_arguments("a=b", "c=", "d=e=f", "a=2", "", "a=3") == {"a": ["b", "2", "3"], "c": "", "d": "e=f"}


def test_values_are_read_from_files_and_stdin(tmp_path: Path) -> None:
    path = tmp_path / "f"
    path.write_text('{"x": 1}\n')
    assert parse_arguments(f"a=@{path}") == {"a": '{"x": 1}\n'}
    assert parse_arguments(f"@{path}", "y=2") == {"x": 1, "y": "2"}
    assert parse_arguments("a=-", stdin=b"piped\n") == {"a": "piped\n"}
    assert parse_arguments("-", stdin=b'{"x": [1]}') == {"x": [1]}
    assert parse_arguments("a=\\@text", "b=\\x") == {"a": "@text", "b": "\\x"}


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
        ("-", b'{"a": NaN}', "NaN is not a valid JSON number"),
        ("a=@/nonexistent", b"", "error reading file: open /nonexistent: no such file or directory"),
    ],
)
def test_invalid_argument_is_a_usage_error(argument: str, stdin: bytes, reason: str) -> None:
    with pytest.raises(UsageFailed) as raised:
        parse_arguments(argument, stdin=stdin)
    assert str(raised.value).startswith("Failed to parse K=V data: ")
    assert reason in str(raised.value)


@pytest.mark.parametrize("arguments", [("user=-", "password=-"), ("a=-", "-"), ("a=-", "b=c", "a=-")])
def test_stdin_can_be_used_only_once(arguments: tuple[str, ...]) -> None:
    """Otherwise the second value would be stored as an empty string."""
    with pytest.raises(UsageFailed, match=f'"{arguments[-1]}": standard input can be read only once'):
        parse_arguments(*arguments, stdin=b"piped")


def test_parse_strings_rejects_a_repeated_key() -> None:
    streams = Streams(io.BytesIO(), io.StringIO(), io.StringIO())
    assert parse_strings(["a=b"], streams) == {"a": "b"}
    with pytest.raises(UsageFailed):
        parse_strings(["a=b", "a=c"], streams)


UMLAUT = "Grüße".encode("cp1252")


@pytest.mark.parametrize("content", [UMLAUT, "Grüße".encode("utf-16"), b"\xfe\xed\xfe\xed\x00\x00keystore"])
@pytest.mark.parametrize("words", [["write", "x"], ["patch", "x"], ["kv", "put", "x/a"], ["kv", "patch", "x/a"]])
def test_non_utf8_input_is_rejected_before_any_request(
    strongroom, vault: FakeVault, tmp_path: Path, words: list[str], content: bytes
) -> None:
    path = tmp_path / "value"
    path.write_bytes(content)
    for argument, stdin in ((f"k=@{path}", b""), ("k=-", content), ("-", b'{"k": "' + content + b'"}')):
        outcome = strongroom(*words, argument, stdin=stdin)
        assert (outcome.code, outcome.out) == (1, "")
        assert f'"{argument}"' in outcome.err
        assert "not UTF-" in outcome.err
        assert ("base64 -w0" in outcome.err) == (argument != "-")
    assert vault.requests == []


def test_non_utf8_argument_is_rejected(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/internal/ui/mounts/x/a", {"data": {"path": "x/", "options": {"version": "2"}}})
    value = UMLAUT.decode("utf-8", "surrogateescape")  # how Python decodes the input of a Latin-1 terminal
    for words in (
        ["write", "x", f"k={value}"],
        ["kv", "put", "x/a", f"k={value}"],
        ["kv", "patch", "x/a", f"k={value}"],
    ):
        outcome = strongroom(*words)
        assert (outcome.code, outcome.out) == (1, "")
        assert outcome.err.startswith('The value of "k" is not UTF-8, so the request was not sent.')
    assert {request.method for request in vault.requests} == {"GET"}


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_json_file_with_a_byte_order_mark_is_decoded(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "d.json"
    path.write_bytes('{"a": "Grüße", "n": 1.10}\r\n'.encode(encoding))
    data = parse_arguments(f"@{path}")
    assert data["a"] == "Grüße"
    assert str(data["n"]) == "1.10"


@pytest.mark.parametrize(
    ("content", "warning"),
    [
        (b"s3cret", ""),
        (b"s3cret\n", "ends with a newline"),
        (b"s3cret\r\n", "ends with a newline"),
        (b"\xef\xbb\xbfs3cret", "begins with a byte-order mark"),
        ("s3cret".encode("utf-16-le"), "contains a NUL byte"),
        (b"-----BEGIN X-----\nYQ==\n-----END X-----\n", ""),
        (b"ssh-ed25519 AAAA ann@example\n", ""),
        (b"ssh-secret\n", "ends with a newline"),
        (b"correct horse battery;\n", "ends with a newline"),
        (b"{s3cret}\n", "ends with a newline"),
        (b'CREATE ROLE "{{name}}" LOGIN;\n', ""),
        (b'{"Version": "2012-10-17"}\n', ""),
        (b'path "secret/*" { capabilities = ["read"] }\n', ""),
    ],
)
def test_invisible_characters_in_a_value_are_preserved_with_a_warning(
    tmp_path: Path, content: bytes, warning: str
) -> None:
    path = tmp_path / "value"
    path.write_bytes(content)
    for argument, stdin in ((f"k=@{path}", b""), ("k=-", content)):
        streams = Streams(io.BytesIO(stdin), io.StringIO(), io.StringIO())
        assert parse_data([argument], streams) == {"k": content.decode()}
        stderr = streams.stderr.getvalue()  # type: ignore[attr-defined]  # it is a StringIO
        assert (f'WARNING! The value of "k" {warning}' in stderr) if warning else stderr == ""


@pytest.mark.parametrize("key", ["creation_statements", "root_rotation_statements", "policy"])
def test_final_newline_of_a_source_code_field_causes_no_warning(key: str) -> None:
    stderr = io.StringIO()
    streams = Streams(io.BytesIO(b"call grant_access()\n"), io.StringIO(), stderr)
    assert (parse_data([f"{key}=-"], streams), stderr.getvalue()) == ({key: "call grant_access()\n"}, "")
