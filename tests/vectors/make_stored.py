"""Record what the first release stored, a record of each kind, and what it answered from them.

Run `python tests/vectors/make_stored.py` in the project's environment; it writes `stored.json`. The release comes from
the repository's history. The keys and passwords open nothing that exists.
"""

import asyncio
import json
import sys
import tempfile
from base64 import b64encode
from datetime import UTC, datetime
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID
from support.servers import released

NOW = 1_700_000_000.0
POLICY = 'path "two/data/*" { capabilities = ["create", "read"] }'
TOKEN = {"token_policies": ["team"], "token_ttl": "1h", "token_bound_cidrs": ["127.0.0.0/8"]}
PEM, KEY = serialization.Encoding.PEM, ec.generate_private_key(ec.SECP256R1())
NAME = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "web")])
BEGINS, ENDS = datetime(2023, 1, 1, tzinfo=UTC), datetime(2043, 1, 1, tzinfo=UTC)
CERTIFICATE = (
    x509.CertificateBuilder(NAME, NAME, KEY.public_key(), 1, BEGINS, ENDS)
    .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    .sign(KEY, hashes.SHA256())
)
REVOKED = x509.CertificateRevocationListBuilder(NAME, BEGINS, ENDS).sign(KEY, hashes.SHA256())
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
"""What is written, in order. A space at the end of a path tells it from another write to the same."""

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


async def record():
    """Everything that was stored, by its path, and the answers."""
    from strongroom_node.core.core import CoreConfig

    from strongroom_cluster.store import open_store
    from strongroom_node.assembly import create_core
    from strongroom_node.sdk.request import Operation, Request
    from strongroom_node.seals.registry import create_seal
    from strongroom_storage.errors import FrameInvalid

    core = create_core(
        open_store(None, clock=lambda: NOW), create_seal("shamir"), CoreConfig(dev_root_token="root"), lambda: NOW
    )
    await core.start()
    await core.make_development()
    known = {}

    async def ask(operation, path, data):
        request = Request(Operation(operation), path, data, id="r", token="root", remote_address="127.0.0.1")
        request.wrap_ttl = 3600.0 if path == "sys/wrapping/wrap" else 0.0
        return await core.handle(request)

    for path, given in WRITES.items():
        text = json.dumps(given)
        for name, value in known.items():
            text = text.replace(f'"${name}"', json.dumps(value))
        answer = await ask("update", path.strip(), json.loads(text))
        data = (answer and answer.data) or {}
        known[path] = data.get("id") or data.get("method_id")
        if path == "sys/auth/userpass":
            known["userpass"] = (await ask("read", "sys/auth", {})).data["userpass/"]["accessor"]
        if path == "sys/wrapping/wrap":
            known["wrapped"] = answer.wrap_info.token
        if path == "auth/token/create/batch":
            known["batch"] = answer.auth.client_token
        if path == "ssh/creds/otp":
            known["lease"] = answer.secret.lease_id
    methods = [f"identity/mfa/method/{known[f'identity/mfa/method/{kind}']}" for kind in ("totp", "duo")]
    answers = {path: plain(await ask("read", path, {})) for path in (*READS, *methods)}
    for path, data in {
        "auth/token/lookup": {"token": "of-ann"},
        "auth/token/lookup ": {"token": "periodic"},
        "auth/token/lookup  ": {"token": known["batch"]},
        "sys/leases/lookup": {"lease_id": known["lease"]},
        "auth/approle/role/web/secret-id/lookup": {"secret_id": "web-secret-id"},
        "sys/wrapping/lookup": {"token": known["wrapped"]},
    }.items():
        answers[path] = {"given": data, **plain(await ask("update", path.strip(), data))}
    whole, stored = core.barrier.whole, {}
    for path in whole.walk():
        try:
            stored[path] = whole.get(path)
        except FrameInvalid:  # what opens the barrier itself
            continue
    stored |= of_a_cluster()
    await core.stop()
    return {
        "provenance": f"commit {released.FIRST}, by tests/vectors/make_stored.py",
        "records": {path: b64encode(value).decode() for path, value in stored.items()},
        "answers": answers,
    }


def plain(answer):
    """An answer as JSON."""
    return {"data": answer.data} if answer.raw is None else {"raw": json.loads(answer.raw.body)}


def of_a_cluster():
    """Records that only a node with peers, or with audit devices, writes."""
    from msgspec import msgpack

    from strongroom_cluster.autopilot import AutopilotConfig
    from strongroom_node.audit.anchors import Anchor
    from strongroom_node.audit.table import AuditDevice
    from strongroom_node.ha.cluster_ca import StoredCA
    from strongroom_node.ha.roster import NodeRecord
    from strongroom_node.ha.snapshots.automated import ScheduleStatus, SnapshotSchedule

    device = AuditDevice(uuid="u", path="file/", type="file", options={"file_path": "/var/log/a"}, salt=b"s")
    records = {
        "core/raft/nodes/n1": NodeRecord(api_address="https://n1:8200", cluster_address="n1:8201", version="1"),
        "core/raft/authorities": [StoredCA(certificate=b"c", key=b"k", made=NOW)],
        "core/raft/autopilot": AutopilotConfig(min_quorum=3),
        "core/raft/snapshot-auto/daily": SnapshotSchedule(
            interval=86400, storage_type="local", local_max_space=1 << 30
        ),
        "core/raft/snapshot-status/daily": ScheduleStatus(errors=1, tried=NOW, error="full"),
        "core/audit/devices": {"file/": device},
        "core/audit/chains/c/2023-11-14": Anchor(node="n1", device="file/", number=7, hash="h", time=NOW),
    }
    return {path: msgpack.encode(value) for path, value in records.items()}


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        released.unpack(Path(folder))
        sys.path[:0] = [str(Path(folder, layer)) for layer in released.LAYERS]
        made = asyncio.run(record())
    text = json.dumps(json.loads(msgspec.json.encode(made)), indent=1, sort_keys=True, ensure_ascii=False)
    Path(__file__).with_name("stored.json").write_text(text + "\n")
