"""The plan covers each difference from the target. `tests/interop/test_differences.py` checks the real servers."""

import re
from pathlib import Path
from urllib.parse import unquote

import pytest
from support.differences.api import UNPRINTABLE_ITEMS
from support.differences.engines import EXACT_NUMBERS, LOSSY_NUMBERS
from support.differences.probe import load_probes
from support.handback.result import hand_back_node

import strongroom_node
from strongroom_node.differences.row import NOT_COMPARED, Action
from strongroom_node.differences.table import ROWS, SECTIONS
from strongroom_node.handback.go_values import has_lossy_number

QUOTAS = "sys/quotas/rate-limit/"
SSH_ROLE = {"key_type": "ca", "allow_user_certificates": True}


async def write_all(node, bodies, mounts=()):
    for mount in mounts:
        path = f"sys/{mount}" if mount.startswith("auth/") else f"sys/mounts/{mount}"
        await node.request("update", path, type=mount.removeprefix("auth/"))
    for path, body in bodies.items():
        await node.request("update", path, **body)


def list_changed(returned, text):
    return {path for path, reason in returned.changed.items() if text in reason}


def test_rows_are_marked_as_tested_only_if_they_have_a_probe():
    probed = {probe.row for probe in load_probes().values()}
    assert len(ROWS) == sum(map(len, SECTIONS.values()))
    assert [name for name, row in ROWS.items() if row.is_tested != (row in probed)] == []
    assert [row.request for row in probed if NOT_COMPARED in {row.vault, row.openbao}] == []


@pytest.mark.parametrize("conversion", ["takeover", "handback"])
def test_every_effect_reaches_the_plan(conversion):
    packages = (conversion, "takeover/policy_comparison")  # both conversions report what the second one finds
    modules = (each for name in packages for each in (Path(strongroom_node.__file__).parent / name).rglob("*.py"))
    constants = {name for module in modules for name in re.findall(r"[A-Z_]{4,}", module.read_text())}
    for name, row in ROWS.items():
        effect = getattr(row, conversion)
        assert not effect.reason or effect.mount_types or name in constants, name
        assert effect.reason or effect.action not in {Action.REPORT, Action.CONSENT}, name
        assert not effect.mount_types or effect.action is Action.REPORT, name
        assert effect.action is not Action.CONSENT or (effect.path and conversion == "handback"), name


async def test_name_without_a_route_omits_its_item_unless_that_still_applies(node, tmp_path):
    key = {"key": "JBSWY3DPEHPK3PXP"}
    method = await node.request("update", "identity/mfa/method/totp", issuer="a")
    enforcement = {"mfa_method_ids": [method.data["method_id"]], "auth_method_types": ["userpass"]}
    omitted = {
        "auth/userpass/users/ann@shop.test": {"password": "pw"},
        "ssh/roles/a:b": SSH_ROLE,
        "totp/keys/ann+x@shop.test": key,
        "identity/oidc/role/a@b": {"key": "es"},
        "identity/oidc/provider/a@b": {},
    } | {f"auth/token/roles/{name}": {} for name in ("a@b", "a b", "é", "-a", "a.")}
    reported = {
        f"{QUOTAS}a:b": {"path": "sys/tools/hash", "rate": 1},
        "identity/mfa/login-enforcement/all staff": enforcement,
        "identity/oidc/key/a:b": {"algorithm": "ES256"},
        "identity/oidc/client/a:b": {"key": "es"},
        "identity/oidc/scope/a:b": {},
        "identity/oidc/assignment/a:b": {},
    }
    valid = {
        "identity/oidc/key/es": {"algorithm": "ES256", "allowed_client_ids": ["*"]},
        "ssh/roles/a@b": SSH_ROLE,
        "totp/keys/ann@shop.test": key,
        "auth/token/roles/_a.b-C": {},
    }
    secrets = {f"{mount}/{name}": {"data": {"a": "b"}} for mount in ("kv", "kv-v2/data") for name in ("a\xa0b", "é b")}
    await write_all(node, valid | omitted | reported | secrets, ("auth/userpass", "ssh", "totp", "kv", "kv-v2"))
    returned = await hand_back_node(node, tmp_path)
    assert returned.omitted.keys() == {*omitted, r"kv/a\xa0b/name", r"kv-v2/a\xa0b/name"}
    assert list_changed(returned, "accepts its name") == reported.keys()
    assert returned.list_records("auth/userpass/") == {}
    assert returned.report["items"]["secrets"] == len(secrets)


async def test_quota_with_a_grouping_returns_by_address_with_consent(node, tmp_path):
    bodies = {
        f"{QUOTAS}ip": {"path": "sys/tools/hash", "rate": 5},
        f"{QUOTAS}none": {"path": "sys/tools/random", "rate": 5, "group_by": "none"},
        f"{QUOTAS}entity": {"path": "cubbyhole/", "rate": 5, "group_by": "entity_then_ip", "secondary_rate": 1},
    }
    await write_all(node, bodies)
    returned = await hand_back_node(node, tmp_path)
    assert returned.omitted.keys() == {f"{QUOTAS}none/group-by", f"{QUOTAS}entity/group-by"}
    for path in bodies:
        stored = returned.read_json(path)
        assert (stored["rate"], stored.get("group_by"), stored.get("secondary_rate")) == (5, None, None)


async def test_unprintable_name_of_an_item_that_still_applies_is_reported(node, tmp_path):
    bodies = {prefix + unquote(suffix): body for prefix, (suffix, body) in UNPRINTABLE_ITEMS.items()}
    bodies["auth/ldap/groups/a\xa0b"] = {"policies": "a"}
    await write_all(node, bodies | {"identity/entity/name/é b": {}}, ("auth/ldap",))
    returned = await hand_back_node(node, tmp_path)
    assert len(list_changed(returned, "unprintable")) == len(bodies)
    assert returned.omitted == {}


async def test_template_that_a_secret_id_could_fill_needs_consent(node, tmp_path):
    await write_all(node, {}, ("auth/approle", "auth/userpass", "ssh", "pki"))
    mounts = (await node.request("read", "sys/auth")).data

    def select(attribute, mount="approle/"):
        return "{{identity.entity.aliases." + f"{mounts[mount]['accessor']}.{attribute}" + "}}"

    def grant(template):
        return {"policy": f'path "kv/{template}" {{ capabilities = ["read"] }}'}

    team = select("metadata.team")
    unaffected = {
        "sys/namespaces/child": {},
        "identity/oidc/key/es": {"algorithm": "ES256"},
        "sys/policies/acl/role": grant(select("metadata.role_name")),
        "sys/policies/acl/custom": grant(select("custom_metadata.team")),
        "sys/policies/acl/other": grant(select("metadata.team", "userpass/")),
        "sys/policies/acl/comment": {"policy": f"# {team}"},
    }
    affected = {
        "sys/policies/acl/team": grant(team),
        "child/sys/policies/acl/team": grant(team),
        "sys/policies/acl/escaped": grant(team.replace("aliases", r"\u0061liases")),
        "sys/policies/acl/similar": grant(select("metadata.role_name2")),
        "ssh/roles/a": SSH_ROLE | {"allowed_users": team, "allowed_users_template": True},
        "pki/roles/a": {"allowed_domains": [team], "allowed_domains_template": True},
        "identity/oidc/role/a": {"key": "es", "template": f'{{"a": {team} }}'},
        "identity/oidc/scope/a": {"template": f'{{"a": {select("metadata")} }}'},
    }
    await write_all(node, unaffected | affected)
    duo = {"secret_key": "a", "integration_key": "b", "api_hostname": "duo.test", "username_format": team}
    method = await node.request("update", "identity/mfa/method/duo", **duo)
    paths = (*affected, f"identity/mfa/method/{method.data['method_id']}")
    returned = await hand_back_node(node, tmp_path, "openbao")
    consents = {path for path, reason in returned.omitted.items() if "secret ID of auth/approle/" in reason}
    assert consents == {f"{path}/secret-id-metadata" for path in paths}


async def test_token_role_with_a_limit_issues_only_service_tokens(node, tmp_path):
    fields = ("token_num_uses", "token_period", "token_explicit_max_ttl", "period", "explicit_max_ttl")
    limited = {f"auth/token/roles/{field}": {field: 60} for field in fields}
    others = {"auth/token/roles/plain": {}, "auth/token/roles/service": {"token_type": "service", "period": 60}}
    await write_all(node, limited | others)
    returned = await hand_back_node(node, tmp_path)
    types = {name: returned.read_json(f"sys/token/roles/{name}")["token_type"] for name in (*fields, "plain")}
    assert types == dict.fromkeys(fields, 1) | {"plain": 3}
    assert list_changed(returned, "becomes service") == limited.keys()


async def test_token_role_with_ttls_needs_consent(node, tmp_path):
    limited = {f"auth/token/roles/{field}": {field: 60} for field in ("token_ttl", "token_max_ttl")}
    await write_all(node, limited | {"auth/token/roles/plain": {}})
    returned = await hand_back_node(node, tmp_path)
    assert returned.omitted.keys() == {f"{path}/ttl" for path in limited}


async def test_roles_whose_input_the_target_reads_differently_are_named(node, tmp_path):
    roles = {
        "mapped": {"claim_mappings": {"run_id": "run", "sub": "user"}},
        "number": {"bound_claims": {"id": 2**53 - 1}},
        "long": {"bound_claims": {"id": ["a", 2**53]}},
        "plain": {"claim_mappings": {"email": "email"}, "bound_claims": {"id": "1", "verified": True}},
    }
    common = {"role_type": "jwt", "user_claim": "sub", "bound_subject": "a"}
    bodies = {f"auth/jwt/role/{name}": common | fields for name, fields in roles.items()} | {
        "pki/roles/below": {"allow_subdomains": True},
        "pki/roles/any": {"allow_subdomains": True, "allow_any_name": True},
        "ssh/roles/host": {"key_type": "ca", "allow_host_certificates": True, "allowed_domains_template": True},
    }
    await write_all(node, bodies, ("auth/jwt", "auth/oidc", "pki", "ssh"))
    returned = await hand_back_node(node, tmp_path, "openbao")
    assert returned.changed["auth/jwt/role/mapped"].endswith("not a string: run_id")
    assert "auth/jwt/role/plain" not in returned.changed
    assert list_changed(returned, "fraction") == {"auth/jwt/role/number", "auth/jwt/role/long"}
    assert list_changed(returned, "jti") == {"auth/jwt/login"}
    assert list_changed(returned, "subdomain") == {"pki/roles/below"}
    assert returned.omitted.keys() == {"auth/jwt/role/long/bound_claims", "ssh/roles/host/wildcards"}


@pytest.mark.parametrize("number", [*LOSSY_NUMBERS, *EXACT_NUMBERS, pytest.param("9" * 5000, id="overflow")])
def test_number_is_lossy_if_go_changes_its_text(number):
    assert has_lossy_number(f'{{"a": [{{"b": {number}}}]}}'.encode()) == (number not in EXACT_NUMBERS)
    assert not has_lossy_number(f'{{"{number}": "\\" {number}"}}'.encode())


async def test_secret_whose_number_changes_is_named_without_the_number(node, tmp_path):
    paths = ("kv/a", "kv-v2/data/current", "kv-v2/data/earlier")
    await write_all(node, {path: {"data": {"id": 1234567890123456789}} for path in paths}, ("kv", "kv-v2"))
    await write_all(node, {f"kv-v2/data/{name}": {"data": {"id": 5432}} for name in ("earlier", "small")})
    returned = await hand_back_node(node, tmp_path)
    for name in ("current", "earlier"):
        assert list_changed(returned, f"{name} version") == {f"kv-v2/{name}"}
    assert "123456789" not in str(returned.report)


async def test_quota_limits_the_same_requests_or_is_named(node, tmp_path):
    scopes = {
        "folder": ("kv/a/", ""),
        "exact": ("kv/a", ""),
        "glob": ("kv/b/*", ""),
        "shadowed": ("kv/b/", ""),
        "role": ("auth/approle/login", "Web"),
        "shadowed-role": ("auth/approle/", "web"),
        "pod": ("auth/kubernetes/", "web"),
        "name": ("auth/approle/role/web/secret-id", ""),
        "names": ("auth/approle/role/", ""),
        "policy": ("sys/policies/acl/a", ""),
        "unlistable": ("sys/tools/", ""),
        "gone": ("totp/", ""),
    }
    bodies = {QUOTAS + name: {"path": path, "role": role, "rate": 9} for name, (path, role) in scopes.items()}
    bodies["sys/quotas/config"] = {"rate_limit_exempt_paths": ["sys/health", "kv/c", "kv/d/", "kv/e*"]}
    await write_all(node, bodies, ("kv", "totp", "auth/approle", "auth/kubernetes"))
    await node.request("delete", "sys/mounts/totp")
    await node.request("update", "sys/mounts/totp/a", type="kv")
    returned = await hand_back_node(node, tmp_path)
    suffixes = [returned.read_json(QUOTAS + name).get("path_suffix") for name in ("folder", "exact", "glob", "role")]
    assert suffixes == ["a/*", "a", "b/*", None]
    assert returned.read_json(QUOTAS + "role")["role"] == "web"
    assert returned.omitted.pop("sys/quotas/config/exempt-paths").endswith("starts with kv/c")
    names = (
        "shadowed",
        "shadowed-role",
        "pod/case",
        "name/case",
        "policy/case",
        "gone",
        "glob/listing",
        "names/listing",
    )
    assert returned.omitted.keys() == {QUOTAS + name for name in names}


async def test_enabled_acme_needs_consent_for_local_addresses(node, tmp_path):
    for mount, enabled in (("on", True), ("off", False)):
        await node.request("update", f"sys/mounts/{mount}", type="pki")
        await node.request("update", f"{mount}/config/cluster", path=f"https://ca.test/v1/{mount}")
        await node.request("update", f"{mount}/config/acme", enabled=enabled)
    assert (await hand_back_node(node, tmp_path)).omitted.keys() == {"on/config/acme/validation_cidrs"}


async def test_policy_that_selects_among_several_issuers_needs_consent(node, tmp_path):
    await write_all(node, {"sys/mounts/single": {"type": "pki"}}, ("pki",))
    for mount, name in (("pki", "a"), ("pki", "b"), ("single", "a")):
        await node.request("update", f"{mount}/root/generate/internal", common_name=name, key_type="ec")
    affected = [("pki/root/*", "update"), ("+/sign-verbatim/web", "update"), ("pki/issuer/b/*", "deny")]
    others = [("pki/*", "update"), ("pki/root/*", "deny"), ("pki/issuer/b/*", "update"), ("single/root/*", "update")]
    for index, (path, capability) in enumerate(affected + others):
        await node.request(
            "update", f"sys/policies/acl/{index}", policy=f'path "{path}" {{ capabilities = ["{capability}"] }}'
        )
    returned = await hand_back_node(node, tmp_path)
    consents = {path for path in returned.omitted if path.endswith("/issuers")}
    assert consents == {f"sys/policies/acl/{index}/issuers" for index in range(len(affected))}
