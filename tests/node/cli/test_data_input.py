import base64
import io
import textwrap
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


def split_base64(length: int, width: int = 76) -> list[str]:
    return textwrap.wrap(base64.b64encode((b"Card 4111 of Ann, " * 20)[:length]).decode(), width)


@pytest.mark.parametrize("width", [60, 64, 76])
@pytest.mark.parametrize("length", [58, 59, 60, 100, 101, 200])
def test_split_base64_is_rejected_without_showing_it(width: int, length: int) -> None:
    first, *rest = split_base64(length, width)
    with pytest.raises(UsageFailed, match='Quote it: file="') as raised:
        parse_arguments(f"file={first}", *rest)
    assert not [line for line in (first, *rest) if line.rstrip("=") in str(raised.value)]
    quoted = "\n".join([first, *rest])
    assert parse_arguments(f"file={quoted}") == {"file": quoted}


@pytest.mark.parametrize("encode", [base64.urlsafe_b64encode, base64.b32encode])
@pytest.mark.parametrize("length", [61, 62, 63, 64, 200])
def test_split_base64url_and_base32_are_rejected(encode, length: int) -> None:
    text = encode((b"Ann\xfb\xff\xbf" * 40)[:length]).decode()
    with pytest.raises(UsageFailed, match='Quote it: file="'):
        parse_arguments(f"file={text[:76]}", text[76:152])


@pytest.mark.parametrize("words", [["write", "transit/encrypt/orders"], ["kv", "put", "x/a"], ["kv", "patch", "x/a"]])
def test_truncated_value_is_not_sent(strongroom, vault: FakeVault, words: list[str]) -> None:
    first, last = split_base64(64)
    outcome = strongroom(*words, f"plaintext={first}", last)
    assert (outcome.code, vault.requests) == (1, [])
    assert "Quote it" in outcome.err


@pytest.mark.parametrize("empty_pair", ["Tag=", "KEY=", "options=", "a/b+c/0="])
def test_empty_key_that_looks_like_a_last_line_must_come_first(empty_pair: str) -> None:
    value = split_base64(59)[0]
    with pytest.raises(UsageFailed, match="put that one first"):
        parse_arguments(f"a={value}", empty_pair)
    assert parse_arguments(empty_pair, f"a={value}") == {empty_pair[:-1]: "", "a": value}


@pytest.mark.parametrize(
    ("value", "key"),
    [("xY" * 32, "context"), ("xY" * 32, "API_KEY"), ("x-" * 30, "db-pass"), ("a1" * 32, "KEY"), ("xY" * 33, "KEY")],
)
def test_other_key_with_an_empty_value_may_follow_a_long_value_without_a_warning(value: str, key: str) -> None:
    stderr = io.StringIO()
    streams = Streams(io.BytesIO(), io.StringIO(), stderr)
    data = parse_data([f"plaintext={value}", f"{key}="], streams)
    assert (data, stderr.getvalue()) == ({"plaintext": value, key: ""}, "")


def test_values_are_read_from_files_and_stdin(tmp_path: Path) -> None:
    path = tmp_path / "f"
    path.write_text('{"x": 1}\n')
    assert parse_arguments(f"a=@{path}") == {"a": '{"x": 1}\n'}
    assert parse_arguments(f"@{path}", "y=2") == {"x": 1, "y": "2"}
    assert parse_arguments("a=-", stdin=b"piped\n") == {"a": "piped\n"}
    assert parse_arguments("-", stdin=b'{"x": [1]}') == {"x": [1]}
    assert parse_arguments("a=\\@text", "b=\\x") == {"a": "@text", "b": "\\x"}


@pytest.mark.parametrize("content", [b"", b"\n", b" \r\n", b"\xef\xbb\xbf\r\n"])
@pytest.mark.parametrize(
    "line",
    [
        "kv put x/a password=-",
        "kv patch x/a password=@FILE",
        "write auth/approle/role/a token_bound_cidrs=@FILE",
        "audit enable file file_path=-",
        "policy write app -",
        "policy write app FILE",
        "operator raft join -leader-ca-cert=@FILE https://127.0.0.1:1",
    ],
)
def test_blank_file_or_pipe_is_rejected_before_any_request(strongroom, vault, tmp_path, line, content) -> None:
    (tmp_path / "blank").write_bytes(content)
    outcome = strongroom(*line.replace("FILE", str(tmp_path / "blank")).split(), stdin=content)
    assert (outcome.code, outcome.out, vault.requests) == (1, "", [])
    assert " is blank. To " in outcome.err


def test_blank_pipe_is_not_imported_as_a_secret_without_keys(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/internal/ui/mounts/x/a", {"data": {"path": "x/", "type": "kv"}})
    outcome = strongroom("kv", "import", "-verbatim", "-replace", "-yes", "x/a", "-", stdin=b"\n")
    assert (outcome.code, "standard input: It is blank" in outcome.err) == (1, True)


@pytest.mark.parametrize("document", [b'{"a": "old"}', b"a=old"])
def test_argument_cannot_turn_a_value_of_a_secrets_file_into_a_list(document: bytes) -> None:
    with pytest.raises(UsageFailed, match='"a" is in a file and in an argument') as raised:
        parse_data(["-", "a=s3cret"], Streams(io.BytesIO(document), io.StringIO(), io.StringIO()), is_secret=True)
    assert "s3cret" not in str(raised.value)


@pytest.mark.parametrize("is_secret", [False, True])
def test_file_may_change_a_key_of_a_file_but_not_of_an_argument(tmp_path: Path, is_secret: bool) -> None:
    def parse(*arguments: str) -> dict[str, object]:
        streams = Streams(io.BytesIO(b'{"a": "first"}'), io.StringIO(), io.StringIO())
        return parse_data([*arguments, f"@{tmp_path}/b.json"], streams, is_secret=is_secret)

    (tmp_path / "b.json").write_text('{"a": "old"}')
    with pytest.raises(UsageFailed, match='"a" is in an argument and in a file') as raised:
        parse("a=s3cret")
    assert "s3cret" not in str(raised.value)
    assert parse("-", "b=1") == parse("a=old", "b=1") == {"a": "old", "b": "1"}


@pytest.mark.parametrize("command", ["kv put", "kv patch", "write", "patch"])
def test_empty_arguments_are_no_data(strongroom, vault: FakeVault, command: str) -> None:
    outcome = strongroom(*command.split(), "x/a", "", "")
    assert (outcome.code, vault.requests) == (1, [])
    assert outcome.err.startswith("Must supply data")


@pytest.mark.parametrize("key", ["wrap-ttl", "wrap_ttl"])
@pytest.mark.parametrize("command", ["write -f auth/token/create", "read aws/creds/a"])
def test_wrap_ttl_without_its_dash_is_rejected_except_in_a_secret(strongroom, vault, command: str, key: str) -> None:
    outcome = strongroom(*command.split(), f"{key}=60s")
    assert (outcome.code, vault.requests, "Write -wrap-ttl" in outcome.err) == (1, [], True)
    streams = Streams(io.BytesIO(), io.StringIO(), io.StringIO())
    assert parse_data([f"{key}=60s"], streams, is_secret=True) == {key: "60s"}


@pytest.mark.parametrize(("document", "is_secret"), [(b'{"a": ["1"]}', True), (b'{"a": "1"}', False)])
def test_argument_extends_a_list_or_a_parameter_of_a_file(document: bytes, is_secret: bool) -> None:
    streams = Streams(io.BytesIO(document), io.StringIO(), io.StringIO())
    assert parse_data(["-", "a=2"], streams, is_secret=is_secret) == {"a": ["1", "2"]}


@pytest.mark.parametrize(
    ("argument", "stdin", "reason"),
    [
        ("a", b"", 'invalid key/value pair "a": format must be key=value'),
        ("-", b"", 'invalid key/value pair "-": standard input is blank'),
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


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_json_file_with_or_without_a_byte_order_mark_is_decoded(tmp_path: Path, encoding: str) -> None:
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


def test_wrap_ttl_is_a_field_of_the_route_that_explains_a_request(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "sys/policies/explain", status=204)
    assert strongroom("write", "sys/policies/explain", "wrap_ttl=60s").code == 0
