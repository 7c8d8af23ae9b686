"""Requests that store a record of each type, and read it back. The keys and passwords open nothing that exists.

The recorders in `tests/vectors` send them to earlier releases, so this module imports none of our packages.
"""

import json
from base64 import b64encode
from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

POLICY = 'path "two/data/*" { capabilities = ["create", "read"] }'
TOKEN = {"token_policies": ["team"], "token_ttl": "1h", "token_bound_cidrs": ["127.0.0.0/8"]}
PEM, KEY = serialization.Encoding.PEM, ec.generate_private_key(ec.SECP256R1())
NAME = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "web")])
NOT_BEFORE, NOT_AFTER = datetime(2023, 1, 1, tzinfo=UTC), datetime(2043, 1, 1, tzinfo=UTC)
CERTIFICATE = (
    x509.CertificateBuilder(NAME, NAME, KEY.public_key(), 1, NOT_BEFORE, NOT_AFTER)
    .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    .sign(KEY, hashes.SHA256())
)
REVOKED = x509.CertificateRevocationListBuilder(NAME, NOT_BEFORE, NOT_AFTER).sign(KEY, hashes.SHA256())
PUBLIC_KEY = KEY.public_key().public_bytes(PEM, serialization.PublicFormat.SubjectPublicKeyInfo)

WRITES = {
    "sys/mounts/one": {"type": "kv", "options": {"version": "1"}, "description": "first"},
    "sys/mounts/two": {"type": "kv", "options": {"version": "2"}, "config": {"default_lease_ttl": "1h"}},
    "one/app/db": {"user": "app", "list": [1, None, {"ü": "ß"}]},
    "two/config": {"max_versions": 4, "delete_version_after": "720h"},
    "two/metadata/app": {"custom_metadata": {"owner": "ann"}, "max_versions": 5},
    "two/data/app": {"data": {"v": 1}},
    "two/data/app ": {"data": {"v": 2}},
    "cubbyhole/mine": {"a": "b"},
    "sys/policies/acl/team": {"policy": POLICY},
    "sys/policies/password/long": {"policy": 'length = 24\nrule "charset" { charset = "abcdefghij0123456789" }\n'},
    "sys/quotas/rate-limit/all": {"rate": 100000, "interval": "10s", "block_interval": "5s"},
    "sys/quotas/config": {"rate_limit_exempt_paths": ["sys/health"]},
    "sys/config/cors": {"enabled": True, "allowed_origins": ["https://a.example.com"]},
    "sys/config/ui/headers/X-Custom": {"values": ["one"]},
    "sys/config/auditing/request-headers/X-Team": {"hmac": True},
    "sys/mounts/transit": {"type": "transit"},
    "transit/keys/aes": {"type": "aes256-gcm96", "exportable": True, "auto_rotate_period": "240h"},
    "transit/keys/aes/rotate": {},
    "transit/keys/sign": {"type": "ecdsa-p256"},
    "sys/mounts/ssh": {"type": "ssh"},
    "ssh/config/ca": {"generate_signing_key": True, "key_type": "ed25519"},
    "ssh/roles/ca": {"key_type": "ca", "allow_user_certificates": True, "allowed_users": "*", "ttl": "30m"},
    "ssh/roles/otp": {"key_type": "otp", "default_user": "ann", "cidr_list": "10.0.0.0/8"},
    "ssh/config/zeroaddress": {"roles": ["otp"]},
    "sys/mounts/totp": {"type": "totp"},
    "totp/keys/phone": {"url": "otpauth://totp/Example:ann?secret=JBSWY3DPEHPK3PXP&issuer=Example"},
    "sys/auth/userpass": {"type": "userpass", "config": {"user_lockout_config": {"lockout_threshold": "3"}}},
    "auth/userpass/users/ann": {"password": "pw-ann-1", **TOKEN},
    "sys/auth/approle": {"type": "approle"},
    "auth/approle/role/web": {"secret_id_ttl": "24h", "secret_id_num_uses": 40, **TOKEN},
    "auth/approle/role/web/role-id": {"role_id": "web-role-id"},
    "auth/approle/role/web/custom-secret-id": {"secret_id": "web-secret-id", "metadata": '{"host":"a"}'},
    "sys/auth/ldap": {"type": "ldap"},
    "auth/ldap/config": {"url": "ldap://ldap.example.com", "userdn": "ou=Users,dc=example", "binddn": "cn=v", **TOKEN},
    "auth/ldap/groups/ops": {"policies": ["team"]},
    "auth/ldap/users/ann": {"policies": ["team"], "groups": ["ops"]},
    "sys/auth/kubernetes": {"type": "kubernetes"},
    "auth/kubernetes/config": {"kubernetes_host": "https://k.example.com", "disable_local_ca_jwt": True},
    "auth/kubernetes/role/app": {
        "bound_service_account_names": ["app"],
        "bound_service_account_namespaces": ["default"],
        **TOKEN,
    },
    "sys/auth/radius": {"type": "radius"},
    "auth/radius/config": {"host": "radius.example.com", "secret": "s", **TOKEN},
    "auth/radius/users/ann": {"policies": ["team"]},
    "sys/auth/github": {"type": "github"},
    "auth/github/config": {"organization": "acme", "organization_id": 7, **TOKEN},
    "auth/github/map/teams/dev": {"value": "team"},
    "sys/auth/aws": {"type": "aws"},
    "auth/aws/config/client": {"access_key": "a", "secret_key": "s", "iam_server_id_header_value": "vault"},
    "auth/aws/config/identity": {"iam_alias": "full_arn"},
    "auth/aws/config/sts/123456789012": {"sts_role": "arn:aws:iam::123456789012:role/look"},
    "auth/aws/role/app": {
        "auth_type": "iam",
        "bound_iam_principal_arn": ["arn:aws:iam::123456789012:role/app"],
        "resolve_aws_unique_ids": False,
        **TOKEN,
    },
    "auth/aws/config/certificate/c": {
        "aws_public_cert": b64encode(CERTIFICATE.public_bytes(PEM)).decode(),
        "type": "pkcs7",
    },
    "auth/aws/config/tidy/identity-accesslist": {"safety_buffer": "24h"},
    "sys/auth/jwt": {"type": "jwt"},
    "auth/jwt/config": {"jwt_validation_pubkeys": [PUBLIC_KEY.decode()]},
    "auth/jwt/role/r": {
        "role_type": "jwt",
        "user_claim": "sub",
        "bound_audiences": ["v"],
        "bound_claims": {"team": ["a", "b"]},
        **TOKEN,
    },
    "sys/auth/cert": {"type": "cert"},
    "auth/cert/config": {"disable_binding": True},
    "auth/cert/crls/c": {"crl": REVOKED.public_bytes(PEM).decode()},
    "auth/cert/certs/web": {
        "certificate": CERTIFICATE.public_bytes(PEM).decode(),
        "allowed_common_names": ["web"],
        **TOKEN,
    },
    "identity/entity": {"name": "ann", "metadata": {"team": "db"}, "policies": ["team"]},
    "identity/entity-alias": {"name": "ann", "canonical_id": "$identity/entity", "mount_accessor": "$userpass"},
    "identity/group": {"name": "ops", "member_entity_ids": ["$identity/entity"], "metadata": {"a": "b"}},
    "identity/group ": {"name": "people", "type": "external", "policies": ["team"]},
    "identity/group-alias": {"name": "all", "canonical_id": "$identity/group ", "mount_accessor": "$userpass"},
    "identity/oidc/config": {"issuer": "https://v.example.com"},
    "identity/oidc/key/k": {"allowed_client_ids": ["*"], "algorithm": "ES256"},
    "identity/oidc/role/r": {"key": "k", "ttl": "1h"},
    "identity/oidc/scope/s": {"template": '{"name": {{identity.entity.name}}}'},
    "identity/oidc/assignment/a": {"entity_ids": ["$identity/entity"]},
    "identity/oidc/client/c": {"key": "k", "assignments": ["a"], "redirect_uris": ["https://a.example.com"]},
    "identity/oidc/provider/p": {"allowed_client_ids": ["*"], "scopes_supported": ["s"]},
    "identity/mfa/method/totp": {"issuer": "Example", "method_name": "phone"},
    "identity/mfa/method/duo": {"secret_key": "s", "integration_key": "i", "api_hostname": "duo.example.com"},
    "identity/mfa/method/totp/admin-generate": {
        "method_id": "$identity/mfa/method/totp",
        "entity_id": "$identity/entity",
    },
    "identity/mfa/login-enforcement/e": {
        "mfa_method_ids": ["$identity/mfa/method/totp"],
        "auth_method_types": ["ldap"],
    },
    "auth/token/roles/batch": {"allowed_policies": ["team"], "orphan": True, "token_period": "1h"},
    "auth/token/create": {"id": "of-ann", "policies": ["team"], "ttl": "2h", "meta": {"a": "b"}},
    "auth/token/create ": {"id": "periodic", "policies": ["team"], "period": "2h", "no_parent": True, "num_uses": 9},
    "auth/token/create/batch": {"type": "batch", "policies": ["team"]},
    "sys/wrapping/wrap": {"wrapped": "yes"},
    "ssh/creds/otp": {"ip": "10.1.2.3"},
}
"""The writes, in order. Trailing spaces distinguish writes to one path. `$path` is the ID that an earlier write returned."""

READS = (
    *("sys/mounts", "sys/auth", "sys/policies/acl/team", "sys/policies/password/long", "sys/quotas/rate-limit/all"),
    *("sys/quotas/config", "sys/config/cors", "sys/config/ui/headers/X-Custom", "sys/config/auditing/request-headers"),
    *("one/app/db", "two/config", "two/data/app", "two/metadata/app", "cubbyhole/mine", "transit/keys/aes"),
    *("transit/export/encryption-key/aes", "transit/keys/sign", "ssh/config/ca", "ssh/roles/ca", "ssh/roles/otp"),
    *("ssh/config/zeroaddress", "totp/keys/phone", "totp/code/phone", "auth/userpass/users/ann"),
    *("auth/approle/role/web", "auth/approle/role/web/role-id", "auth/ldap/config", "auth/ldap/groups/ops"),
    *("auth/ldap/users/ann", "auth/kubernetes/config", "auth/kubernetes/role/app", "auth/radius/config"),
    *("auth/radius/users/ann", "auth/github/config", "auth/github/map/teams/dev", "auth/aws/config/client"),
    *("auth/aws/config/identity", "auth/aws/config/sts/123456789012", "auth/aws/role/app"),
    *("auth/aws/config/tidy/identity-accesslist", "auth/jwt/config", "auth/jwt/role/r", "auth/cert/config"),
    *("auth/cert/crls/c", "auth/aws/config/certificate/c"),
    *("auth/cert/certs/web", "identity/entity/name/ann", "identity/group/name/ops", "identity/group/name/people"),
    *("identity/oidc/config", "identity/oidc/key/k", "identity/oidc/role/r", "identity/oidc/scope/s"),
    *("identity/oidc/assignment/a", "identity/oidc/client/c", "identity/oidc/provider/p"),
    *("identity/oidc/.well-known/keys", "identity/mfa/login-enforcement/e"),
    *("auth/token/roles/batch", "sys/internal/counters/tokens", "sys/internal/counters/entities"),
)

TENANT_WRITES = {
    "sys/namespaces/shop": {"custom_metadata": {"owner": "ann"}},
    "sys/quotas/namespace/shop": {"max_mounts": 6, "max_leases": 100},
    "shop/sys/namespaces/web": {},
    "shop/sys/policies/acl/team": {"policy": POLICY},
    "shop/sys/mounts/kv": {"type": "kv", "options": {"version": "2"}},
    "shop/kv/data/db": {"data": {"in": "shop"}},
    "shop/sys/auth/approle": {"type": "approle"},
    "shop/auth/approle/role/web": TOKEN,
}
APPROVAL_POLICY = """path "secret/data/prod/*" {
  capabilities  = ["read"]
  control_group = { factor "ops" { identity { group_names = ["ops"] approvals = 1 } } }
}"""
UNREACHABLE = "127.0.0.1:9"  # never contacted: no connection is verified, and no credential is requested
ACCOUNT = {"username": "u", "password": "p", "verify_connection": False}
LATER_WRITES = (
    {
        "sys/mounts/pki": {"type": "pki"},
        "pki/root/generate/internal": {"common_name": "Root", "issuer_name": "root", "key_name": "k", "key_type": "ec"},
        "pki/config/urls": {"ocsp_servers": ["http://pki.example.com/ocsp"]},
        "pki/config/crl": {"expiry": "48h"},
        "pki/roles/web": {"allowed_domains": ["example.com"], "allow_subdomains": True, "key_type": "ec", "ttl": "2h"},
        "pki/issue/web": {"common_name": "www.example.com"},
    },
    {
        "sys/mounts/database": {"type": "database"},
        "database/config/shop": {
            "plugin_name": "postgresql-database-plugin",
            "connection_url": "postgresql://{{username}}:{{password}}@" + UNREACHABLE + "/shop",
            "allowed_roles": ["app"],
            **ACCOUNT,
        },
        "database/roles/app": {"db_name": "shop", "creation_statements": ['CREATE ROLE "{{name}}"']},
    },
    {
        "sys/mounts/aws": {"type": "aws"},
        "aws/config/root": {"access_key": "AKIDEXAMPLE0000000000", "secret_key": "s", "region": "eu-west-1"},
        "aws/roles/s3": {"credential_type": "assumed_role", "role_arns": ["arn:aws:iam::123456789012:role/s3"]},
    },
    {
        "sys/mounts/rabbitmq": {"type": "rabbitmq"},
        "rabbitmq/config/connection": {"connection_uri": f"http://{UNREACHABLE}", **ACCOUNT},
        "rabbitmq/roles/app": {"tags": "management"},
    },
    {
        "sys/mounts/pki-external-ca": {"type": "pki-external-ca"},
        "pki-external-ca/config/dns/rfc2136/zone": {
            "identifiers": ["*.dns.example.test"],
            "nameserver": UNREACHABLE,
            "tsig_key_name": "acme",
            "tsig_secret": "czNjcmV0",
        },
        "pki-external-ca/config/dns/aws-route53/zone": {
            "identifiers": ["*.aws.example.test"],
            "access_key_id": "AKIDEXAMPLE0000000000",
            "secret_access_key": "s",
        },
    },
    *({f"sys/mounts/{name}": {"type": name}} for name in ("azure", "consul", "gcp", "kubernetes", "ldap", "nomad")),
    *({f"sys/auth/{name}": {"type": name}} for name in ("azure", "gcp", "okta")),
    TENANT_WRITES,
    {"transit/keys/mldsa": {"type": "mldsa-65"}},
    {
        "sys/config/control-group": {"max_ttl": "2h"},
        "sys/policies/acl/approved": {"policy": APPROVAL_POLICY},
    },
    {
        "sys/external-keys/configs/remote": {
            "plugin": "transit",
            "address": f"https://{UNREACHABLE}",
            "token": "t",
            "verify": False,
        },
        "sys/external-keys/configs/remote/keys/k": {"name": "k", "version": 1, "verify": False},
    },
    {"sys/events/webhooks/chat": {"url": f"http://{UNREACHABLE}", "event_types": ["control-group/*"]}},
    {"sys/policies/acl/guarded": {"policy": 'path "a" { capabilities = ["read"] }', "cas_required": True, "cas": -1}},
    {
        "sys/quotas/rate-limit/apps": {
            "path": "pki/",
            "rate": 9000,
            "group_by": "entity_then_ip",
            "secondary_rate": 8000,
        }
    },
)
"""Groups of writes for features that the first release lacks. A release has a feature if it accepts the first write."""

LATER_READS = ("pki/issuer/root", "pki/key/k", "pki/certs?list=true", "pki/config/issuers")
"""What `LATER_WRITES` store under other paths than their own."""


def insert_ids(body, ids):
    """Return a request body with each `$name` replaced by `ids[name]`."""
    text = json.dumps(body)
    for name, value in ids.items():
        text = text.replace(f'"${name}"', json.dumps(value))
    return json.loads(text)


def replace_changed_defaults(recorded):
    """Return recorded responses with the values that this version returns differently on purpose.

    Up to 0.9.0, a PKI role read `not_after_bound=permit` by default. Writing that value lets `not_after` exceed
    `max_ttl`, so a role that is read and written back would lose its limit. No recorded role has chosen the value.

    Up to 0.9.0, `user_lockout_config` also returned the keys of the request. It has only Vault's names.
    """
    if isinstance(recorded, list):
        return list(map(replace_changed_defaults, recorded))
    if not isinstance(recorded, dict):
        return recorded
    replaced = {name: replace_changed_defaults(value) for name, value in recorded.items()}
    if replaced.get("not_after_bound") == "permit":
        replaced["not_after_bound"] = "max-ttl-limited"
    if "lockout_threshold" in (lockout := replaced.get("user_lockout_config", {})):
        lockout["user_lockout_threshold"] = int(lockout.pop("lockout_threshold"))
    return replaced


def has_all(actual, expected):
    """Return whether a response still has everything that it had. Later versions may only add fields."""
    if isinstance(expected, dict):
        return isinstance(actual, dict) and all(has_all(actual.get(name), value) for name, value in expected.items())
    if isinstance(expected, list):
        return isinstance(actual, list) and len(actual) == len(expected) and all(map(has_all, actual, expected))
    return actual == expected
