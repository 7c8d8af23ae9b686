"""`policy write`: file encodings, and hints about common mistakes."""

from pathlib import Path

import pytest
from support.fakes.vault import FakeVault

from strongroom_node.cli.engines import CAPABILITIES
from strongroom_node.policy import capability

RULES = 'path "secret/data/Grüße" {\n  capabilities = ["read"]\n}\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_policy_file_is_decoded_with_or_without_a_byte_order_mark(
    strongroom, vault: FakeVault, tmp_path: Path, encoding: str
) -> None:
    vault.add_response("PUT", "sys/policies/acl/app", status=204)
    path = tmp_path / "p.hcl"
    path.write_bytes(RULES.encode(encoding))
    assert strongroom("policy", "write", "app", str(path)).code == 0
    assert strongroom("policy", "write", "app", "-", stdin=path.read_bytes()).code == 0
    assert [request.json for request in vault.requests if request.method == "PUT"] == [{"policy": RULES}] * 2


def test_non_utf8_policy_is_rejected_from_file_and_stdin(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    path = tmp_path / "p.hcl"
    path.write_bytes(b"# a\n" + RULES.encode("latin-1"))
    from_file = strongroom("policy", "write", "app", str(path))
    assert (
        from_file.err
        == f"Error opening policy file: {path} is not UTF-8: line 2 has another encoding; save it as UTF-8\n"
    )
    from_input = strongroom("policy", "write", "app", "-", stdin=path.read_bytes())
    assert from_input.err == "standard input is not UTF-8: line 2 has another encoding; save it as UTF-8\n"
    assert 0 not in {from_file.code, from_input.code}
    assert vault.requests == []


@pytest.mark.parametrize(
    ("path", "is_misplaced"),
    [
        ("secret/team/*", True),
        ("secret/team", True),
        ("secret/tea*", True),
        ("secret/database/x", True),
        ("secret/config/*", True),
        ("secret/config/db", True),
        ("secret/config", False),
        ("secret/config*", False),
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
def test_policy_path_without_a_kv_v2_prefix_gets_a_warning(
    strongroom, vault: FakeVault, path: str, is_misplaced: bool
) -> None:
    engines = {"secret/": {"type": "kv", "options": {"version": "2"}}, "old/": {"type": "kv", "options": None}}
    vault.add_response("GET", "sys/internal/ui/mounts", {"data": {"secret": engines, "auth": {}}})
    vault.add_response("PUT", "sys/policies/acl/app", status=204)
    rules = f'path "{path}" {{\n  capabilities = ["read"]\n}}\n'
    outcome = strongroom("policy", "write", "app", "-", stdin=rules.encode())
    assert (outcome.code, outcome.out) == (0, "Success! Uploaded policy: app\n")
    warning = f'path "{path}" matches nothing: secret/ is a KV version 2 mount'
    assert (warning in " ".join(outcome.err.split())) == is_misplaced


DENY = 'capabilities = ["deny"]'
READ = 'capabilities = ["read"]'
MFA = f'{READ} mfa_methods = ["phone"]'


def write_rules(strongroom, vault: FakeVault, rules: dict[str, str]):
    engines = {"secret/": {"type": "kv", "options": {"version": "2"}}, "old/": {"type": "kv", "options": None}}
    vault.add_response("GET", "sys/internal/ui/mounts", {"data": {"secret": engines}})
    vault.add_response("PUT", "sys/policies/acl/app", status=204)
    text = "\n".join(f'path "{path}" {{ {body} }}' for path, body in ({"secret/data/*": READ} | rules).items())
    return strongroom("policy", "write", "app", "-", stdin=text.encode())


@pytest.mark.parametrize(
    "rules",
    [
        {"secret/shop/*": DENY},
        {"/secret/shop/*": DENY},
        {"secret/shop/*": 'policy = "deny"'},
        {"secret/shop/*": MFA},
        {"secret/shop/*": f'{READ} denied_parameters = {{ "*" = [] }}'},
        {"secret/shop/*": DENY, "secret/metadata/shop/*": DENY},
        {"secret/shop/*": DENY, "secret/data/shop/db": DENY},
        {"secret/shop/*": DENY, "secret/data/shop/*": MFA},
        {"secret/shop/*": DENY, "secret/*": DENY},  # the grant is more specific
        {"secret/shop/*": DENY, "secret/+/shop/*": DENY},
    ],
)
def test_restriction_without_a_kv_v2_prefix_is_rejected(strongroom, vault: FakeVault, rules) -> None:
    outcome = write_rules(strongroom, vault, rules)
    assert (outcome.code, [request.method for request in vault.requests]) == (1, ["GET"])
    assert outcome.err.endswith("Did you mean secret/data/shop/*?\n")


@pytest.mark.parametrize(
    "rules",
    [
        {"old/shop/*": DENY},
        {"secret/shop/*": DENY, "secret/data/shop/*": DENY},
        {"secret/shop/*": MFA, "secret/data/shop/*": MFA},
        {"secret/shop/*": MFA, "secret/data/shop*": DENY},
        {"secret/shop/db": DENY, "secret/data/+/db": DENY},
        {"secret/shop/": DENY, "secret/+/shop/*": DENY},
    ],
)
def test_restriction_that_also_covers_the_kv_v2_path_is_accepted(strongroom, vault: FakeVault, rules) -> None:
    outcome = write_rules(strongroom, vault, rules)
    assert (outcome.code, outcome.err) == (0, "")


def test_restriction_below_the_config_route_is_rejected(strongroom, vault: FakeVault) -> None:
    outcome = write_rules(strongroom, vault, {"secret/config/*": DENY})
    assert (outcome.code, outcome.err.endswith("Did you mean secret/data/config/*?\n")) == (1, True)


def test_empty_constraint_without_a_kv_v2_prefix_gets_only_a_warning(strongroom, vault: FakeVault) -> None:
    outcome = write_rules(strongroom, vault, {"secret/shop/*": f"{READ} mfa_methods = []"})
    assert (outcome.code, outcome.err[:8]) == (0, "WARNING!")


def test_policy_is_written_if_mounts_cannot_be_listed(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/internal/ui/mounts", {"errors": ["permission denied"]}, status=403)
    vault.add_response("PUT", "sys/policies/acl/app", status=204)
    assert strongroom("policy", "write", "app", "-", stdin=b"{{").err == ""


def test_unknown_capability_error_lists_the_valid_ones(strongroom, vault: FakeVault) -> None:
    message = 'failed to parse policy: path "x": invalid capability "reed"'
    vault.add_response("PUT", "sys/policies/acl/app", {"errors": [message]}, status=400)
    outcome = strongroom("policy", "write", "app", "-", stdin=b'path "x" { capabilities = ["reed"] }')
    assert outcome.code == 2
    assert outcome.err.endswith(f'invalid capability "reed"\n\nCapabilities are: {CAPABILITIES}.\n')
    assert set(CAPABILITIES.split(", ")) == set(capability.BITS_BY_NAME)
