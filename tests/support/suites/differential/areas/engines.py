"""The `consul`, `kv`, `nomad`, `rabbitmq`, `ssh` and `totp` engines."""

from support.suites.differential.areas import KEPT, LENIENT
from support.suites.differential.case import Case, Step, With
from support.suites.differential.values import CLIENT_KEY_PEM, CLIENT_PEM, SSH_PRIVATE_KEY, SSH_PUBLIC_KEY, URL

_OTP = {"key_type": "otp", "default_user": "ops", "cidr_list": "10.0.0.0/8"}
_TOTP_URL = "otpauth://totp/Shop:Ann%20B?secret=jbswy3dpehpk3pxp&issuer=Shop&digits=8&period=60&algorithm=SHA256"

CASES = (
    Case(
        "consul/config/access",
        {"address": "127.0.0.1:1", "token": "t"},
        {
            "address": URL,
            "scheme": "https",
            "ca_cert": With("later", scheme="https"),
            "client_cert": With(CLIENT_PEM, client_key=CLIENT_KEY_PEM, scheme="https"),
            "client_key": With("later", client_cert="later"),
            "token": "Mixed-Case",
        },
    ),
    Case(
        "consul/roles/$name",
        {"consul_policies": "a"},
        {"node_identities": ["B:dc1", "a:dc1"], "service_identities": ["B:dc2,dc1", "a"], "token_type": "management"},
    ),
    Case(
        "nomad/config/access",
        {"address": URL, "token": "t"},
        {
            "address": "HTTP://127.0.0.1:1/",
            "ca_cert": "later",
            "client_cert": With(CLIENT_PEM, client_key=CLIENT_KEY_PEM),
            "client_key": With("later", client_cert="later"),
            "token": "Mixed-Case",
        },
    ),
    Case("nomad/config/lease"),
    Case("nomad/role/$name", {"policies": "a"}, {"type": With("management", policies=[])}),
    Case(
        "rabbitmq/config/connection",
        {"connection_uri": URL, "username": "u", "password": "p", "verify_connection": False},
        {"connection_uri": "HTTP://127.0.0.1:1/", "username_template": "{{ random 20 }}"},
        read="rabbitmq/config/lease",
    ),
    Case("rabbitmq/config/lease"),
    Case(
        "rabbitmq/roles/$name",
        {"tags": "management"},
        {
            "tags": "Beta, alpha",
            "vhosts": '{ "/": {"write": ".*", "read": ""} }',
            "vhost_topics": '{"/": {"amq.topic": {"write": ".*"}}}',
        },
    ),
    Case("secret/config", {"max_versions": 1}),
    Case(
        "secret/metadata/$name",
        {"max_versions": 1},
        only=("cas_required", "custom_metadata", "delete_version_after", "max_versions"),
    ),
    Case(
        "ssh/config/ca",
        {"private_key": SSH_PRIVATE_KEY, "public_key": SSH_PUBLIC_KEY},
        {"public_key": SSH_PUBLIC_KEY.strip()},
        only=("generate_signing_key", "key_bits", "key_type", "public_key"),
    ),
    Case(
        "ssh/config/zeroaddress",
        {"roles": "a"},
        {"roles": ["b", " a", "b"]},
        (Step("ssh/roles/a", _OTP), Step("ssh/roles/b", _OTP)),
    ),
    Case(
        "ssh/roles/$name",
        {"key_type": "ca", "allow_user_certificates": True},
        {
            "algorithm_signer": "rsa-sha2-512",
            "allowed_user_key_lengths": {"rsa": [4096, 2048], "ec": 256},
            "allowed_users": "Beta, alpha,Beta",
            "key_type": "CA",
        },
    ),
    Case("ssh/roles/$name", _OTP, only=("allowed_users", "cidr_list", "default_user", "exclude_cidr_list", "port")),
    Case(
        "totp/keys/$name",
        {"generate": True, "issuer": "Shop", "account_name": "ann", "qr_size": 0},
        {
            "algorithm": "SHA256",
            "digits": "8",
            "skew": "0",
            "qr_size": "100",
            "url": With(_TOTP_URL, generate=False),
            "key": With("jbswy3dpehpk3pxp", generate=False),
        },
    ),
)

NOT_COMPARED = {
    "/cubbyhole/{}": "holds secrets",
    "/kv/{}": "holds secrets",
    "/secret/data/{}": "holds secrets",
    "/totp/code/{}": "validates a code",
}

EXPECTED = {
    "consul/config/access * * read-status": "An absent configuration is 404, as in other engines. Vault returns 400.",
    "consul/config/access address *null|*empty|omitted status": "The token is sent only to an address that was written.",
    "consul/config/access client_cert null|empty|omitted status": "Valid certificates are not replaced by invalid ones.",
    "consul/config/access scheme *null|*empty scheme": "A read shows the effective scheme.",
    "consul/config/access token *null|*empty|omitted status": (
        "The stored token is kept for the same agent, and an agent that cannot be reached for the bootstrap is 503."
    ),
    "consul/roles/* token_type *null|*empty status": LENIENT,
    "nomad/config/access address *null|*empty status": "The token is sent only to an address that was written.",
    "nomad/config/access client_cert null|empty status": "Valid certificates are not replaced by invalid ones.",
    "nomad/config/access max_token_name_length omitted max_token_name_length": KEPT,
    "nomad/config/access token *null|*empty status": "An agent that cannot be reached for the bootstrap is 503.",
    "secret/metadata/* delete_version_after patch-null *": "Null resets every field of this merge patch (RFC 7396).",
    "ssh/config/ca public_key create-* status": "Given only a private key, Vault discards it and generates another CA.",
    "ssh/config/zeroaddress - orphan read-status": "The list is deleted with its last role.",
}
