"""A request that misspells a restriction is rejected before it has any effect. Other unknown fields are accepted."""

import pytest
from support.harness.catalog import list_paths, mount_everything
from support.harness.node import running_node

from strongroom_node.core.ceremonies.bodies import GenerateRootBody, InitBody, RekeyBody, parse_body
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.internal import misspelled_fields
from strongroom_node.sdk.internal.misspelled_fields import UNKNOWN_FIELDS_CHECKED_MAX, iter_misspelled_restrictions
from strongroom_node.sdk.request import Operation

PEM = "-----BEGIN CERTIFICATE-----"
JWT_ROLE = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": ["a"]}


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize(
    ("mount", "path", "body", "slip", "intended"),
    [
        ("auth/jwt", "auth/jwt/role/ci", JWT_ROLE, {"bound_claim": {"repository": "shop"}}, "bound_claims"),
        ("auth/approle", "auth/approle/role/web", {}, {"secret_id_num_use": 1}, "secret_id_num_uses"),
        ("mounts/pki", "pki/roles/web", {}, {"allow_ip_san": False}, "allow_ip_sans"),
        ("auth/approle", "auth/approle/role/web", {}, {"secretIdNumUses": 1}, "secret_id_num_uses"),
        ("auth/approle", "auth/approle/role/web", {}, {"token_policy": "a"}, "token_policies"),
        ("mounts/pki", "pki/roles/web", {}, {"use_csr_san": False}, "use_csr_sans"),
        ("mounts/pki", "pki/roles/web", {}, {"Max-TTL": "1h"}, "max_ttl"),
    ],
)
async def test_record_with_a_misspelled_restriction_is_not_stored(node, prefix, mount, path, body, slip, intended):
    if prefix:
        await node.request("update", f"sys/namespaces/{prefix.rstrip('/')}")
    await node.request("update", f"{prefix}sys/{mount}", type=mount.partition("/")[2])
    ((name, value),) = slip.items()
    error = await node.expect_error("update", prefix + path, "root", body | slip)
    assert type(error) is BadRequest
    assert error.messages == (f'unknown parameter "{name}": did you mean "{intended}"?',)
    assert type(await node.expect_error("read", prefix + path)) is NotFound
    await node.request("update", prefix + path, "root", body | {intended: value})


@pytest.mark.parametrize("field", ["hide_root", "rotation_schedule", "end_sessions", "password_authentication"])
async def test_connection_with_a_misspelled_protection_is_rejected(node, field):
    await node.request("update", "sys/mounts/database", type="database")
    body = {"plugin_name": "postgresql-database-plugin", f"{field}x": "1"}
    assert f'did you mean "{field}"' in str(await node.expect_error("update", "database/config/a", "root", body))


async def test_no_token_is_created_with_a_misspelled_limit(node):
    accessors = (await node.request("list", "auth/token/accessors")).data["keys"]
    error = await node.expect_error("update", "auth/token/create", num_use=1, tll="1m")
    assert str(error) == (
        'unknown parameter "num_use": did you mean "num_uses"? unknown parameter "tll": did you mean "ttl"?'
    )
    assert (await node.request("list", "auth/token/accessors")).data["keys"] == accessors


@pytest.mark.parametrize(
    "extra",
    [
        {"num_use": None, "polices": [], "tll": "", "entity_alia": "a"},
        {"num_use": 1, "num_uses": 1},
        {"url": "a", "display_nam": "b", "a_later_vault_field": True},
    ],
    ids=["empty", "also spelled correctly", "no restriction"],
)
async def test_unknown_field_that_loses_no_restriction_is_accepted(node, extra):
    assert (await node.request("update", "auth/token/create", **extra)).auth.client_token


@pytest.mark.parametrize(
    ("path", "body", "message"),
    [
        ("sys/mounts/a", {"type": "kv", "config": {"max_lease_tll": "1h"}}, 'did you mean "max_lease_ttl"'),
        ("sys/auth/a", {"type": "approle", "config": {"tokentype": "batch"}}, 'did you mean "token_type"'),
        ("sys/mounts/a", {"type": "kv", "max_lease_ttl": "1h"}, "move it into config"),
        ("sys/auth/a", {"type": "approle", "default_lease_ttl": 60, "config": {}}, "move it into config"),
        ("sys/mounts/secret/tune", {"config": {"max_lease_ttl": "1h"}}, "move it out of config"),
        ("sys/auth/token/tune", {"config": {"default_lease_ttl": 60}}, "move it out of config"),
        ("sys/audit/a", {"type": "file", "options": {"file_path": "stdout", "max_file": "3"}}, 'mean "max_files"'),
        ("sys/audit/a", {"type": "http", "options": {"uri": "http://127.0.0.1:1", "ca_cert": PEM}}, "not encrypted"),
        ("auth/token/create", {"policy": "default"}, 'did you mean "policies"'),
        ("auth/token/roles/a", {"allowed_policy": "a"}, 'did you mean "allowed_policies"'),
        ("auth/token/roles/a", {"disallowed_policy": "a"}, 'did you mean "disallowed_policies"'),
        ("auth/token/create", {"id": "a\n"}, "ends in a line break"),
    ],
)
async def test_nested_or_misplaced_setting_that_would_be_lost_is_rejected(node, path, body, message):
    assert message in str(await node.expect_error("update", path, "root", body))


@pytest.mark.parametrize("extra", [{"max_lease_ttl": "0s"}, {"max_lease_ttl": "1h", "config": {"max_lease_ttl": "1h"}}])
async def test_limit_beside_config_is_accepted_if_it_loses_nothing(node, extra):
    await node.request("update", "sys/mounts/a", type="kv", **extra)


@pytest.mark.parametrize(
    "body", [{"config": {"max_lease_ttl": 0}}, {"max_lease_ttl": 9, "config": {"max_lease_ttl": 9}}]
)
async def test_limit_in_the_config_of_a_tune_request_is_accepted_if_it_loses_nothing(node, body):
    await node.request("update", "sys/mounts/secret/tune", default_lease_ttl=5, **body)
    assert (await node.request("read", "sys/mounts/secret/tune")).data["default_lease_ttl"] == 5


async def test_misspelling_that_terraform_sends_is_accepted(node):
    await node.request("update", "sys/mounts/transit", type="transit")
    await node.request("update", "transit/keys/a")
    await node.request("update", "transit/keys/a/config", min_encryption_versoin=0, deletion_allowed=True)
    assert (await node.request("read", "transit/keys/a")).data["deletion_allowed"]


async def test_keys_of_a_secret_are_no_fields(node):
    await node.request("update", "cubbyhole/a", wrap_tll=1, tll=1)
    await node.request("update", "secret/data/a", data={"max_version": 1})


@pytest.mark.parametrize(
    ("body_type", "name"),
    [
        (InitBody, "pgp_key"),
        (InitBody, "recovery_pgp_key"),
        (RekeyBody, "require_verificaton"),
        (GenerateRootBody, "pgp_keys"),
    ],
)
def test_ceremony_with_a_misspelled_protection_is_rejected(body_type, name):
    with pytest.raises(BadRequest, match=f'unknown parameter "{name}"'):
        parse_body(body_type, {name: "a"})


@pytest.mark.integration
async def test_every_path_rejects_a_misspelling_of_its_token_and_ttl_fields(node):
    await mount_everything(node)
    checked = set()
    for url, path in list_paths(node):
        names = [name for name in path.fields if name.endswith(("_ttl", "_cidrs", "policies")) or "bound_" in name]
        for name in names if Operation.UPDATE in path.handlers and not path.accepts_any_fields else ():
            error = await node.expect_error("update", url, "root", {name + "x": 1})
            assert f'did you mean "{name}"' in str(error), url
            checked.add(name)
    assert {"token_bound_cidrs", "max_lease_ttl", "bound_iam_principal_arn", "disallowed_policies"} < checked


def test_number_of_compared_names_is_bounded(monkeypatch):
    compared = []
    monkeypatch.setattr(misspelled_fields, "find_intended_name", lambda name, _known: compared.append(name))
    assert not list(iter_misspelled_restrictions(dict.fromkeys(map(str, range(10_000)), 1), ["ttl"]))
    assert len(compared) == UNKNOWN_FIELDS_CHECKED_MAX
