"""JSON null, in one field of every declared type. `tests/node/sdk/test_null.py` checks the same samples without Vault."""

from dataclasses import dataclass
from typing import Any

from support.suites.differential.areas import LENIENT
from support.suites.differential.case import Case, Step
from support.suites.differential.values import PUBLIC_KEY_PEM, SSH_PUBLIC_KEY

ACCEPTED, REJECTED = "accepted", "rejected"


@dataclass(frozen=True)
class Sample:
    """A field and a value. After null replaces the value, a read returns `expected`.

    For a path that stores nothing, `expected` says whether the request is accepted.
    """

    path: str
    field: str
    value: Any
    expected: Any
    base: dict[str, Any] | None = None
    setup: tuple[Step, ...] = ()


_APPROLE = "auth/approle/role/$name"
_JWT = {"role_type": "jwt", "user_claim": "sub", "bound_subject": "s"}
_AZURE = {"tenant_id": "t", "resource": "https://r.test/", "client_id": "c", "client_secret": "s"}
_REDIS = {"plugin_name": "redis-database-plugin", "host": "127.0.0.1", "port": 1, "username": "u", "password": "p"}
_CA = (
    Step("pki/root/generate/internal", {"common_name": "$name", "key_type": "ec", "ttl": "48h"}),
    Step("pki/roles/$name", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"}),
)
_SECRET = (Step("secret/data/$name", {"data": {"a": "b"}}),)

SAMPLES = (
    Sample(_APPROLE, "token_policies", ["admin"], []),
    Sample(_APPROLE, "token_num_uses", 5, 0),
    Sample(_APPROLE, "token_ttl", 60, 60),
    Sample(_APPROLE, "alias_metadata", {"a": "b"}, {}),
    Sample(_APPROLE, "bind_secret_id", True, False, {"token_bound_cidrs": "10.0.0.0/8"}),
    Sample("auth/jwt/role/$name", "groups_claim", "groups", "", _JWT),
    Sample("auth/jwt/role/$name", "bound_claims", {"a": "b"}, None, _JWT),
    Sample("auth/jwt/role/$name", "clock_skew_leeway", -1, -1, _JWT),
    Sample("auth/jwt/config", "jwks_pairs", [], [], {"jwt_validation_pubkeys": PUBLIC_KEY_PEM}),
    Sample("auth/gcp/role/$name", "bound_labels", ["a:b"], {}, {"type": "gce", "bound_projects": "p"}),
    Sample("auth/azure/config", "retry_delay", 4, 4_000_000_000, _AZURE),
    Sample("auth/aws/config/client", "rotation_policy", "", "", {"max_retries": 1}),
    Sample("auth/aws/config/client", "identity_token_audience", "", "", {"max_retries": 1}),
    Sample("consul/roles/$name", "node_identities", ["a:dc1"], [], {"consul_policies": "a"}),
    Sample("database/roles/$name", "renew_statements", ["SELECT 1"], [], {"db_name": "d", "creation_statements": "c"}),
    Sample("database/config/$name", "tls", False, ACCEPTED, {**_REDIS, "verify_connection": False}),
    Sample("pki/roles/$name", "policy_identifiers", ["1.2.3"], []),
    Sample(
        "sys/quotas/rate-limit/$name",
        "rate",
        5,
        REJECTED,
        {"path": "$name"},
        (Step("sys/mounts/$name", {"type": "totp"}),),
    ),
    Sample("auth/token/create", "ttl", "1h", ACCEPTED, {"policies": ["default"]}),
    Sample("pki/issue/$name", "alt_names", "b.test", ACCEPTED, {"common_name": "a.test"}, _CA),
    Sample("secret/delete/$name", "versions", [1], REJECTED, setup=_SECRET),
    Sample("transit/encrypt/$name", "batch_input", [{"plaintext": "YQ=="}], ACCEPTED, {"plaintext": "YQ=="}),
    Sample("azure/roles/$name", "azure_roles", "", REJECTED),
    Sample("sys/mfa/validate", "mfa_payload", {}, REJECTED, {"mfa_request_id": "unknown"}),
)
TYPES_WITHOUT_SAMPLE = {
    **dict.fromkeys(("CommaSeparatedText", "JSONObjectsText", "SpaceSeparatedText"), "it is converted like Text"),
    "ConditionalAlias": "it is converted like Text",
    "ConfirmationField": "it is converted like Text",
    **dict.fromkeys(("AddressText", "CommonName"), "it is converted like Text"),
    **dict.fromkeys(("MountType", "PluginName", "PluginVersion"), "it is converted like Text"),
    **dict.fromkeys(("AddressList", "OtherSANList", "ScopeList"), "it is converted like StringList"),
    "ByteSize": "Only automated snapshots have such a field, and they need Vault Enterprise.",
    "_ArgumentList": "Only a plugin's registration has such fields. It replaces the whole entry, so null keeps no earlier value.",
}

CASES = tuple(
    Case(
        sample.path,
        sample.base or {},
        {sample.field: sample.value},
        sample.setup,
        only=(sample.field,),
        probes=("null", "create-null", "patch-null"),
    )
    for sample in SAMPLES
)

_ENCRYPTED = (Step("transit/encrypt/$name", {"plaintext": "YQ=="}, {"ciphertext": "ciphertext"}),)
_SIGNING_KEY = Step("transit/keys/$name", {"type": "ecdsa-p256"})
_SIGNED = (_SIGNING_KEY, Step("transit/sign/$name", {"input": "YQ=="}, {"signature": "signature"}))
_SSH = (
    Step("ssh/config/ca", {"key_type": "ed25519"}),
    Step(
        "ssh/roles/$account",
        {"key_type": "ca", "allow_user_certificates": True, "allowed_users": "*", "default_user": "u"},
    ),
)
_ACTIONS = {
    "auth/approle/role/$name/custom-secret-id": ({"secret_id": "s"}, (Step(_APPROLE),)),
    "auth/token/create": ({"policies": ["default"]}, ()),
    "identity/entity": ({"name": "$name"}, ()),
    "identity/group": ({"name": "$name"}, ()),
    "pki/issue/$name": ({"common_name": "a.test"}, _CA),
    "secret/data/$name": ({"data": {"a": "b"}}, ()),
    "ssh/sign/$account": ({"public_key": SSH_PUBLIC_KEY}, _SSH),
    "sys/tools/hash": ({"input": "YQ=="}, ()),
    "sys/tools/random": ({}, ()),
    "transit/decrypt/$name": ({"ciphertext": "$ciphertext"}, _ENCRYPTED),
    "transit/encrypt/$name": ({"plaintext": "YQ=="}, ()),
    "transit/hmac/$name": ({"input": "YQ=="}, (_SIGNING_KEY,)),
    "transit/rewrap/$name": ({"ciphertext": "$ciphertext"}, _ENCRYPTED),
    "transit/sign/$name": ({"input": "YQ=="}, (_SIGNING_KEY,)),
    "transit/verify/$name": ({"input": "YQ==", "signature": "$signature"}, _SIGNED),
}
"""Common requests that configure nothing. Null in each of their fields must get Vault's status."""

CASES += tuple(Case(path, base, setup=setup, probes=("create-null",)) for path, (base, setup) in _ACTIONS.items())
NOT_COMPARED = {"/azure/roles/{}": "looks its grants up in Azure, so only null is compared"}
EXPECTED = {"identity/group|pki/issue/*|transit/hmac/* id|name|cert_metadata|algorithm create-null status": LENIENT}
