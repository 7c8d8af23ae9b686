"""Records that a new write could not create: each is carried and reported, or omitted with one field and a command."""

import pytest
from support.takeover.storage import SourceStorage, list_reasons, plan, taken_over
from support.takeover.tokens import SECOND

pytestmark = pytest.mark.integration

LDAP = {"url": "ldap://127.0.0.1:1", "binddn": "cn=vault,o=x", "bindpass": "s3cret"}
RABBITMQ = {"connection_uri": "http://127.0.0.1:1", "username": "u", "password": "s3cret"}
POD = {"service_account_name": "app", "kubernetes_role_type": "Role"}
ACME = {"enabled": True, "eab_policy_name": "not-required", "default_directory_policy": "role:deleted"}
SESSION = {"credential_types": ["federation_token"], "policy_document": "{}"}
OTP = {"key_type": "otp", "default_user": "a"}

CARRIED = [
    ("aws", "config/root", {"username_template": "{{ s3cret"}, "username_template", "{{ s3cret"),
    ("aws", "role/a", SESSION | {"role_arns": ["arn:aws:iam::1:role/a"]}, "role_arns", ()),
    ("aws", "role/a", SESSION | {"default_sts_ttl": 9 * SECOND, "max_sts_ttl": 8 * SECOND}, "default_sts_ttl", 8),
    (
        "kubernetes",
        "roles/a",
        POD | {"allowed_kubernetes_namespaces": ["a", "b-*"]},
        "allowed_kubernetes_namespaces",
        ("a",),
    ),
    ("ldap", "config", {"LDAP": LDAP, "length": 300}, "length", 256),
    ("pki", "role/a", {"key_type": "ec", "ttl": "2h", "max_ttl": "1h"}, "ttl", 3600),
    ("pki", "role/a", {"key_type": "ec", "not_after": "2030-01-01"}, "not_after", "2030-01-01"),
    ("pki", "urls", {"ocsp_servers": ["http://ü.test/ä"]}, "ocsp_servers", ("http://xn--tda.test/%C3%A4",)),
    ("pki", "config/crl", {"expiry": "0s"}, "expiry", "72h"),
    ("pki", "config/acme", ACME, "default_directory_policy", "role:deleted"),
    ("rabbitmq", "config/connection", RABBITMQ | {"username_template": "x"}, "username_template", "x"),
    ("ssh", "roles/a", {"key_type": "ca", "allow_user_certificates": True, "ttl": "9", "max_ttl": "8"}, "ttl", 8),
    ("ssh", "roles/a", OTP | {"port": 70000}, "port", 70000),
]
"""The mount's type, the storage key, the record, and a field with its value after the takeover."""

OMITTED = [
    ("aws", "config/root", {"region": "x", "iam_endpoint": "ftp://s3cret"}, "write {}config/root iam_endpoint=VALUE"),
    ("aws", "policy/a", {}, "write {}roles/a credential_type=VALUE"),
    ("azure", "config", {"environment": "s3cret"}, "write {}config environment=VALUE"),
    ("consul", "config/access", {"address": "a", "scheme": "s3cret"}, "write {}config/access scheme=VALUE"),
    ("consul", "policy/a", {"token_type": "management"}, "write {}roles/a token_type=client"),
    ("gcp", "config", {"CredentialsRaw": "s3cret"}, "write {}config credentials=VALUE"),
    (
        "kubernetes",
        "roles/a",
        POD | {"allowed_kubernetes_namespaces": ["b-*"]},
        "write {}roles/a allowed_kubernetes_namespaces=VALUE",
    ),
    ("ldap", "config", {"LDAP": LDAP | {"userattr": "s3cret=x"}}, "write {}config userattr=VALUE"),
    (
        "ldap",
        "role/a",
        {"creation_ldif": "dn: cn=a\ncn: a", "deletion_ldif": "{{ s3cret"},
        "write {}role/a deletion_ldif=VALUE",
    ),
    ("nomad", "config/access", {"address": "unix://s3cret", "token": "t"}, "write {}config/access address=VALUE"),
    ("pki", "role/a", {"key_type": "rsa", "key_bits": 1024}, "patch {}roles/a key_bits=VALUE"),
    ("rabbitmq", "config/connection", RABBITMQ | {"password": ""}, "write {}config/connection password=VALUE"),
    ("ssh", "roles/a", OTP | {"exclude_cidr_list": "s3cret"}, "write {}roles/a exclude_cidr_list=VALUE"),
    ("totp", "key/a", {"key": "ME======", "period": 30, "digits": 7}, "write {}keys/a digits=VALUE"),
]
"""The mount's type, the storage key, the record, and the command that corrects it."""


def build_storage(cases):
    storage = SourceStorage()
    namespace = storage.namespace("team")
    for number, (mount_type, key, record, *_) in enumerate(cases):
        namespace.mount(f"m{number}/", mount_type).put(key, record)
    return storage


async def test_record_that_vault_serves_is_carried_and_its_adjustment_is_reported(tmp_path):
    async with taken_over(build_storage(CARRIED), tmp_path, hold=True) as node:
        assert list_reasons(node.report) == {}
        for number, (_, key, _, field, expected) in enumerate(CARRIED):
            path = f"team/m{number}/" + {"role/a": "roles/a", "urls": "config/urls"}.get(key, key)
            if key != "config/connection":  # which cannot be read
                value = (await node.request("read", path)).data[field]
                assert (tuple(value or ()) if isinstance(expected, tuple) else value) == expected, path
            assert any(entry["path"] == path and f"its {field} " in entry["reason"] for entry in node.report["changed"])
    assert "s3cret" not in str(node.report)


async def test_kubernetes_role_keeps_its_name_for_the_name_template(tmp_path):
    cases = [("kubernetes", "roles/a", POD | {"allowed_kubernetes_namespaces": ["*"]})]
    async with taken_over(build_storage(cases), tmp_path, hold=True) as node:
        assert (await node.request("read", "team/m0/roles/a")).data["name"] == "a"


def test_omission_names_one_field_and_the_command_that_corrects_it(tmp_path):
    reasons = list_reasons(plan(build_storage(OMITTED), tmp_path))
    commands = {reason.rpartition(" with: ")[2] for reason in reasons.values()}
    assert commands == {"vault " + case[3].format(f"team/m{number}/") for number, case in enumerate(OMITTED)}
    assert "s3cret" not in str(reasons)


def test_long_totp_label_and_long_token_lifetime_are_lowered_to_their_limits(tmp_path):
    cases = [
        ("totp", "key/a", {"key": "ME======", "period": 30, "digits": 6, "issuer": "x" * 10_000}),
        ("gcp", "impersonated-account/a", {"EmailOrId": "a@p.iam.gserviceaccount.com", "Ttl": 10**6}),
    ]
    report = plan(build_storage(cases), tmp_path)
    assert list_reasons(report) == {}
    assert list_reasons(report, "changed").keys() >= {"team/m0/keys/a", "team/m1/impersonated-account/a"}


def test_audit_device_with_options_that_only_vault_accepts_is_carried(tmp_path):
    storage = SourceStorage()
    options = {"syslog": {"tag": "vault.audit"}, "socket": {"address": "127.0.0.1:1", "socket_type": "tcp4"}}
    storage.put(
        "core/audit", {"entries": [{"path": f"{kind}/", "type": kind, "options": options[kind]} for kind in options]}
    )
    report = plan(storage, tmp_path)
    assert (list_reasons(report), report["items"]["audit_devices"]) == ({}, 2)
    assert list_reasons(report, "changed").keys() >= {"sys/audit/socket/", "sys/audit/syslog/"}
