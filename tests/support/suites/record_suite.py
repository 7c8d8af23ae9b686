"""The shared test suite for the record types that engines and auth methods declare, with an example of each.

`EXAMPLES` holds the fields to write, by mount type and pattern, or the reason why only the type's own tests cover it. A
test checks that no declared type is missing.
"""

import ssl
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

import pytest
from support.samples.certificates import SampleCA

from strongroom_node.sdk.errors import BadRequest, UnsupportedPath
from strongroom_node.sdk.fields import Field
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.errors import KeyInvalid

_AUTHORITY = SampleCA()
_CRL = ssl.DER_cert_to_PEM_cert(_AUTHORITY.revoke(_AUTHORITY.issue())).replace("CERTIFICATE", "X509 CRL")
_JWT = {
    "config": {"jwt_validation_pubkeys": [_AUTHORITY.pem.strip()], "bound_issuer": "https://ci"},
    "role/{name}": {"role_type": "jwt", "user_claim": "sub", "bound_audiences": ["vault"], "max_age": 60},
}

_HAS_KEY = "refers to a key, which must be there"
_AWS_LISTS = ("identity-accesslist", "identity-whitelist", "roletag-denylist", "roletag-blacklist")

EXAMPLES: dict[str, dict[str, dict[str, Any] | str]] = {
    "approle": {"role/{role_name}": {"secret_id_ttl": 60, "token_policies": ["dev"]}},
    "aws": {
        "config/certificate/{cert_name}": "listed at config/certificates",
        "config/client": {"access_key": "AKIA", "secret_key": "s3cret", "allowed_sts_header_values": ["x-team"]},
        "config/identity": {"iam_alias": "unique_id", "ec2_metadata": ["region"]},
        "config/sts/{account_id}": {"sts_role": "arn:aws:iam::123456789012:role/vault", "external_id": "x"},
        "role/{role}": {"auth_type": "ec2", "bound_region": ["eu-west-1"], "role_tag": "vault"},
        **{f"config/tidy/{name}": {"safety_buffer": 60, "disable_periodic_tidy": True} for name in _AWS_LISTS},
    },
    "azure": {
        "config": {"tenant_id": "t", "resource": "api://a", "client_id": "c", "client_secret": "s3cret"},
        "role/{name}": {"bound_group_ids": ["ops"], "bound_locations": ["westeurope"], "token_ttl": 60},
    },
    "cert": {
        "certs/{name}": {"certificate": _AUTHORITY.pem, "allowed_names": ["*.acme"], "token_ttl": 60},
        "config": {"disable_binding": True, "ocsp_cache_size": 10},
        "crls/{name}": {"crl": _CRL},
    },
    "database": {
        "config/{name}": {"plugin_name": "mysql-database-plugin", "verify_connection": False, "connection_url": "/a"},
        "roles/{name}": {"db_name": "pg", "creation_statements": ["CREATE ROLE a, b"], "default_ttl": 60},
        "static-roles/{name}": "its user has to be there",
    },
    "gcp": {
        "config": {"iam_alias": "unique_id", "gce_metadata": ["zone"], "custom_endpoint": {"api": "https://api.test"}},
        "role/{name}": {"type": "gce", "bound_projects": ["shop"], "bound_labels": {"tier": "web"}},
    },
    "github": {
        "config": {"organization": "acme", "organization_id": 7, "token_ttl": 60},
        "map/teams/{key}": {"value": "dev,ops"},
        "map/users/{key}": {"value": "dev"},
    },
    "identity": {
        "oidc/assignment/{name}": {"entity_ids": ["1"], "group_ids": ["2", "3"]},
        "oidc/client/{name}": _HAS_KEY,
        "oidc/config": {"issuer": "https://vault.acme.test"},
        "oidc/key/{name}": {"algorithm": "ES256", "allowed_client_ids": ["*"], "rotation_period": 43200},
        "oidc/provider/{name}": {"allowed_client_ids": ["*"]},
        "oidc/role/{name}": _HAS_KEY,
        "oidc/scope/{name}": {"template": '{"team": "a"}', "description": "Teams."},
    },
    "jwt": _JWT,
    "kubernetes": {
        "config": {"kubernetes_host": "https://10.0.0.1", "token_reviewer_jwt": "s3cret"},
        "role/{name}": {"bound_service_account_names": ["web"], "bound_service_account_namespaces": ["*"]},
    },
    "ldap": {
        "config": {"url": "ldap://10.0.0.1", "bindpass": "s3cret", "token_policies": ["dev"]},
        "groups/{name+}": {"policies": ["dev", "ops"]},
        "users/{name+}": {"policies": ["dev"], "groups": "admins"},
    },
    "oidc": _JWT,
    "pki": {"roles/{name}": {"allowed_domains": ["example.com"], "key_type": "ec", "max_ttl": 3600}},
    "pki-external-ca": {
        "config/acme-account/{name}": "it is created at the CA",
        "config/dns/aws-route53/{name}": {
            "identifiers": ["a.test"],
            "access_key_id": "AK",
            "secret_access_key": "s3cret",
        },
        "config/dns/rfc2136/{name}": {
            "identifiers": ["*.a.test"],
            "nameserver": "127.0.0.1:1",
            "tsig_key_name": "acme",
            "tsig_secret": "czNjcmV0",
        },
        "role/{name}": "its account must be there",
    },
    "okta": {
        "config": {"org_name": "shop", "base_url": "okta.test", "bypass_okta_mfa": True},
        "groups/{name+}": {"policies": ["dev", "ops"]},
        "users/{name+}": {"groups": ["ops"], "policies": ["dev"]},
    },
    "radius": {
        "config": {"host": "10.0.0.1", "secret": "s3cret", "read_timeout": 3},
        "users/{name+}": {"policies": ["dev", "ops"]},
    },
    "consul": {
        "config/access": "a read omits the token and the certificates",
        "roles/{name}": {"consul_policies": ["read"], "service_identities": ["web:dc1,dc2"], "ttl": 60},
    },
    "nomad": {
        "config/access": "a read omits the token and the key",
        "config/lease": {"ttl": 60, "max_ttl": 3600},
        "role/{name}": {"policies": ["read"], "global": True},
    },
    "rabbitmq": {
        "config/lease": {"ttl": 60, "max_ttl": 3600},
        "roles/{name}": {"tags": "management"},
    },
    "secrets/aws": {
        "config/lease": "read as texts, written as durations",
        "config/root": {"access_key": "AKIA", "secret_key": "s3cret", "region": "eu-west-1"},
        "roles/{name}": {"credential_type": "iam_user", "iam_groups": ["dev"], "iam_tags": {"team": "a"}},
        "static-roles/{name}": "AWS is asked for the user",
    },
    "secrets/kubernetes": {
        "config": {"kubernetes_host": "https://127.0.0.1:1", "service_account_jwt": "s3cret"},
        "roles/{name}": {
            "allowed_kubernetes_namespaces": ["shop"],
            "service_account_name": "app",
            "token_max_ttl": 900,
        },
    },
    "secrets/ldap": {
        "config": {"url": "ldap://127.0.0.1:1", "binddn": "cn=vault", "bindpass": "s3cret", "schema": "ad"},
        "library/{name+}": "the directory is searched for the accounts",
        "role/{name+}": {"creation_ldif": "dn: cn=a\ncn: a", "deletion_ldif": "dn: cn=a\nchangetype: delete"},
        "static-role/{name+}": "the directory is searched for the account",
    },
    "secrets/azure": {"roles/{name}": "its names are resolved in Azure"},
    "secrets/gcp": {
        "config": {"ttl": 60, "max_ttl": 3600},
        **{f"{folder}/{{name}}": "needs GCP" for folder in ("roleset", "static-account", "impersonated-account")},
    },
    "ssh": {
        "config/zeroaddress": "names roles that must be there",
        "roles/{role}": {"key_type": "otp", "default_user": "ubuntu", "cidr_list": "10.0.0.0/8"},
    },
    "token": {"roles/{role_name}": {"allowed_policies": ["dev"], "orphan": True, "token_period": 60}},
    "totp": {"keys/{name}": {"key": "GEZDGNBVGY3TQOJQ", "issuer": "acme", "digits": 8}},
    "transit": {"keys/{name}": "deleted only where its configuration allows it"},
    "userpass": {"users/{username}": {"password": "s3cret", "token_policies": ["dev"]}},
}

NAMES = {"config/sts/{account_id}": ("111111111111", "222222222222", "333333333333")}
"""Three sorted names for the record types that do not accept `a`, `b` and `c-1`."""


def record_paths(paths: tuple[Path, ...]) -> Iterator[Path]:
    """Return the paths that read and write records declared as `Records`."""
    for before, path in pairwise((Path(""), *paths)):
        is_listed = _is_declared(before) and path.pattern.startswith(before.pattern + "/{")
        if path.read is not None and (is_listed or (path.list is None and _is_declared(path))):
            yield path


def _is_declared(path: Path) -> bool:
    handlers = (getattr(handler, "func", handler) for handler in path.handlers.values())
    return any(isinstance(getattr(handler, "__self__", None), Records) for handler in handlers)


async def check_records(mounted, path: Path, example: dict[str, Any]) -> None:
    """Test one record type on a mount that has no such record."""
    if path.captures:
        await _check_named(mounted, path, example)
    else:
        await _check_single(mounted, path, example)


async def _write_new_version(mounted, path, relative, example):
    """Write a record, and check that a conditional write would notice."""
    request = Request(Operation.READ, relative, fields=path.expression().fullmatch(relative).groupdict())
    record = path.locate_version(mounted.engine, request)
    version = record.compute_version()
    await mounted.request("update", relative, example)
    assert record.compute_version() != version


async def _check_single(mounted, path, example):
    before = await mounted.body("read", path.pattern)
    await _write_new_version(mounted, path, path.pattern, example)
    shown = await mounted.body("read", path.pattern)
    _check_shown(path, example, shown)
    assert shown != before
    await mounted.request("update", path.pattern, example)
    assert await mounted.body("read", path.pattern) == shown


async def _check_named(mounted, path, example):
    folder = path.pattern.rpartition("/")[0]
    (field,) = path.captures
    first, second, third = NAMES.get(path.pattern, ("a", "b", "c-1"))

    def at(name):
        return f"{folder}/{name}"

    async def is_readable(name):
        try:
            return await mounted.request("read", at(name)) is not None
        except BadRequest:
            return False

    def exists(name):
        return path.exists(mounted.engine, Request(Operation.UPDATE, at(name), fields={field: name}))

    async def names(**page):
        return (await mounted.body("list", folder, page)).get("keys", [])

    built_in = await names()
    assert not await is_readable(second)
    await mounted.request("delete", at(second))
    assert await names() == built_in, "nothing comes of deleting what is not there"

    for name in (second, first, third):
        assert path.exists is None or not exists(name)
        await _write_new_version(mounted, path, at(name), example)
        assert path.exists is None or exists(name)
    _check_shown(path, example, await mounted.body("read", at(first)))

    everything = sorted([*built_in, first, second, third])
    assert await names() == everything
    assert await names(limit=0) == everything
    assert await names(limit=2) == everything[:2]
    assert await names(after=everything[1], limit=1) == everything[2:3]
    assert await names(after=everything[-1]) == []

    is_case_insensitive = path.all_fields[field].fold is not Field.fold
    assert await is_readable(first.upper()) is (is_case_insensitive or first.upper() == first)
    for name in ("..", ".", "a/", " ", "a\0"):
        try:
            assert not await is_readable(name)
        except (UnsupportedPath, KeyInvalid) as refused:
            with pytest.raises(type(refused)):
                await mounted.request("update", at(name), example)

    await mounted.request("delete", at(first.upper() if is_case_insensitive else first))
    assert not await is_readable(first)
    assert await names() == [name for name in everything if name != first]


def _check_shown(path, example, shown):
    """Check that written fields, except secrets, are read back. Go clients cannot decode `60.0` as an integer."""
    assert not [name for name, value in shown.items() if isinstance(value, float)]
    for name, field in path.fields.items():
        if isinstance(shown.get(name), bool) and name not in example and not field.checked_unless:
            assert shown[name] is bool(field.default), f"a form would show a wrong default for {name}"
    for name, value in example.items():
        if path.fields[name].secret:
            assert name not in shown
        else:
            assert shown.get(name, value) == value, name
