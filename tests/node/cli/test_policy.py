"""Policies from files as people save them."""

from pathlib import Path

import pytest
from support.fakes.vault import FakeVault

from strongroom_node.cli.engines import CAPABILITIES
from strongroom_node.policy import capability

RULES = 'path "secret/data/Grüße" {\n  capabilities = ["read"]\n}\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_policy_is_uploaded_in_the_encoding_it_names(
    strongroom, vault: FakeVault, tmp_path: Path, encoding: str
) -> None:
    vault.answer("PUT", "sys/policies/acl/app", status=204)
    path = tmp_path / "p.hcl"
    path.write_bytes(RULES.encode(encoding))
    assert strongroom("policy", "write", "app", str(path)).code == 0
    assert strongroom("policy", "write", "app", "-", stdin=path.read_bytes()).code == 0
    assert [asked.json for asked in vault.asked if asked.method == "PUT"] == [{"policy": RULES}] * 2


def test_a_policy_that_is_no_text_is_refused_from_file_and_input_alike(
    strongroom, vault: FakeVault, tmp_path: Path
) -> None:
    path = tmp_path / "p.hcl"
    path.write_bytes(b"# a\n" + RULES.encode("latin-1"))
    from_file = strongroom("policy", "write", "app", str(path))
    assert from_file.err == f"Error opening policy file: {path} is not UTF-8: line 2 has the byte 0xfc\n"
    from_input = strongroom("policy", "write", "app", "-", stdin=path.read_bytes())
    assert from_input.err == "standard input is not UTF-8: line 2 has the byte 0xfc\n"
    assert 0 not in {from_file.code, from_input.code}
    assert vault.asked == []


@pytest.mark.parametrize(
    ("path", "is_misplaced"),
    [
        ("secret/team/*", True),
        ("secret/team", True),
        ("secret/tea*", True),
        ("secret/database/x", True),
        ("secret/data/team/*", False),
        ("secret/metadata", False),
        ("secret/meta*", False),
        ("secret/+/team/*", False),
        ("secret/{{identity.entity.name}}/x", False),
        ("secret/*", False),
        ("old/team/*", False),
        ("other/team/*", False),
        ("*", False),
    ],
)
def test_a_path_that_misses_the_parts_of_version_2_is_told(
    strongroom, vault: FakeVault, path: str, is_misplaced: bool
) -> None:
    engines = {"secret/": {"type": "kv", "options": {"version": "2"}}, "old/": {"type": "kv", "options": None}}
    vault.answer("GET", "sys/internal/ui/mounts", {"data": {"secret": engines, "auth": {}}})
    vault.answer("PUT", "sys/policies/acl/app", status=204)
    rules = f'path "{path}" {{\n  capabilities = ["read"]\n}}\n'
    outcome = strongroom("policy", "write", "app", "-", stdin=rules.encode())
    assert (outcome.code, outcome.out) == (0, "Success! Uploaded policy: app\n")
    told = f'path "{path}" matches nothing: secret/ is a K/V engine of version 2'
    assert (told in " ".join(outcome.err.split())) == is_misplaced


def test_a_policy_is_written_where_engines_are_not_told(strongroom, vault: FakeVault) -> None:
    vault.answer("GET", "sys/internal/ui/mounts", {"errors": ["permission denied"]}, status=403)
    vault.answer("PUT", "sys/policies/acl/app", status=204)
    assert strongroom("policy", "write", "app", "-", stdin=b"{{").err == ""


def test_an_unknown_capability_is_answered_with_those_there_are(strongroom, vault: FakeVault) -> None:
    refusal = 'failed to parse policy: path "x": invalid capability "reed"'
    vault.answer("PUT", "sys/policies/acl/app", {"errors": [refusal]}, status=400)
    outcome = strongroom("policy", "write", "app", "-", stdin=b'path "x" { capabilities = ["reed"] }')
    assert outcome.code == 2
    assert outcome.err.endswith(f'invalid capability "reed"\n\nCapabilities are: {CAPABILITIES}.\n')
    assert set(CAPABILITIES.split(", ")) == set(capability.BITS)
