"""Every field of a built-in route is either declared safe to show to approvers, or recorded here as hidden."""

from collections import defaultdict
from dataclasses import replace

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from support.harness.routes import list_declarations

from strongroom_node.core.approvals.credentials import ADDRESSES_MAX
from strongroom_node.core.approvals.redaction import REDACTED, get_safe_names, select_kv_content, select_safe_data
from strongroom_node.core.approvals.safe_fields import ADDRESS_FIELDS, SAFE_FIELDS
from strongroom_node.sdk.fields import AnyValue, Ignored, KeyValue, Map, Placeholder, Text
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.path import Path

pytestmark = pytest.mark.pinned_table

HIDDEN_FIELDS = {
    "auth/approle": "alias_metadata metadata role_id",
    "auth/aws": "access_key alias_metadata external_id",
    "auth/azure": "alias_metadata",
    "auth/cert": "alias_metadata",
    "auth/gcp": "alias_metadata custom_endpoint",
    "auth/github": "alias_metadata",
    "auth/jwt": "alias_metadata bound_claims claim_mappings jwks_pairs provider_config",
    "auth/kubernetes": "alias_metadata",
    "auth/ldap": "alias_metadata",
    "auth/okta": "alias_metadata",
    "auth/radius": "alias_metadata",
    "auth/token": "id meta",
    "auth/userpass": "alias_metadata",
    "aws": "access_key external_id iam_tags session_tags",
    "cubbyhole": "after limit",
    "database": "connection_url",
    "identity": "code_challenge custom_metadata filter integration_key metadata nonce push_info state",
    "kubernetes": "extra_annotations extra_labels",
    "kv": "custom_metadata",
    "pki": "extensions pem_bundle revoked_certs",
    "pki-external-ca": "access_key_id external_id",
    "rabbitmq": "connection_uri",
    "ssh": "allowed_user_key_lengths",
    "system": "aliases args aws_access_key_id cas custom_metadata custom_tags external_id files input "
    "locational_kms_keys metadata nonce proposed_policies requests",
    "transit": "associated_data batch_input ciphertext context hmac input signature",
}
"""The fields that are hidden although they are not marked `secret` on every route."""

LDAP = Mount(uuid="u", accessor="a", path="ldap/", type="ldap")
CONFIG = Path("config", fields={"url": Text(), "certificate": Text(), "binddn": Text()})


async def list_fields(node):
    """Return the declarations of each field that a request can send for approval, by mount type and name."""
    fields = defaultdict(list)
    for route, path in await list_declarations(node):
        mount_type = ("auth/" if route.mount.is_auth else "") + route.mount.type.replace("oidc", "jwt")
        assert get_safe_names(route.mount) == SAFE_FIELDS.get(mount_type, frozenset())
        for name, field in path.fields.items():
            if path.needs_policy and name not in path.captures and not isinstance(field, Placeholder):
                fields[mount_type, name].append(field)
    return fields


async def test_every_field_of_a_built_in_route_has_one_decision_and_no_secret_or_map_is_safe(node):
    fields = await list_fields(node)
    safe = {(mount_type, name) for mount_type, names in SAFE_FIELDS.items() for name in names if "." not in name}
    maps = {(mount_type, name.split(".")[0]) for mount_type, names in SAFE_FIELDS.items() for name in names} - safe
    hidden = {(mount_type, name) for mount_type, names in HIDDEN_FIELDS.items() for name in names.split()}
    secret = {key for key, declarations in fields.items() if all(field.secret for field in declarations)}
    undecided = sorted(fields.keys() - safe - maps - hidden - secret)
    assert undecided == [], "add each field to core/approvals/safe_fields.py, or to HIDDEN_FIELDS in this file"
    assert sorted((safe | maps | hidden) - fields.keys()) == [], "these fields no longer exist"
    assert sorted((safe | maps) & hidden) == []
    assert [key for key in safe | maps if any(field.secret for field in fields[key])] == []
    assert [key for key in safe if any(isinstance(field, (Map, KeyValue, AnyValue)) for field in fields[key])] == []


def test_every_safe_field_that_is_named_like_a_url_is_an_address_field():
    names = frozenset().union(*SAFE_FIELDS.values())
    addresses = {name for name in names if name.endswith(("url", "_uri", "_uris", "endpoint", "_addr", "_host"))}
    assert addresses <= ADDRESS_FIELDS <= names


@pytest.mark.parametrize(
    ("name", "value", "shown"),
    [
        ("url", "ldaps://dc.example.com:636", "ldaps://dc.example.com:636"),
        ("url", "ldaps://admin:p/w@dc.example.com", "ldaps://<redacted>@dc.example.com"),
        ("url", "ldaps://admin:p,w@dc", "ldaps://<redacted>,<redacted>@dc"),
        ("url", "ldaps://corp\\admin:pw@dc", "ldaps://corp\\admin:<redacted>@dc"),
        ("url", "admin:p@w@dc.example.com", "<redacted>@dc.example.com"),
        (
            "url",
            ["https://a.example", "https://b.example/?key=k,l"],
            ["https://a.example", "https://b.example/?<redacted>"],
        ),
        ("url", "https://evil.example:443#@good.example", "https://evil.example:443#<redacted>"),
        ("url", "https://evil.example/@good.example", "https://evil.example/@good.example"),
        ("url", "ldap://good#x,ldap://evil,u@good", "ldap://good#<redacted>,ldap://evil,<redacted>@good"),
        ("url", "ldap://evil:389,a,u@good", "ldap://evil:389,a,<redacted>@good"),
        ("url", "https:evil.example/@good", "https:evil.example/@good"),  # a browser adds the slashes
        ("binddn", "admin@example.com", "admin@example.com"),
        ("binddn", "see ldap://admin:p$w!@dc", "see ldap://admin:<redacted>@dc"),
        ("binddn", {"a": ["ldap://admin:pw@dc", 1]}, {"a": ["ldap://admin:<redacted>@dc", 1]}),
    ],
)
def test_only_the_credential_in_a_safe_field_is_redacted(name, value, shown):
    assert select_safe_data(LDAP, CONFIG, {name: value}) == {name: shown}
    assert select_safe_data(LDAP, CONFIG, {name: shown}) == {name: shown}  # stored data is filtered again


def test_excessive_list_of_addresses_is_masked_as_text_and_hides_no_host():
    shown = select_safe_data(LDAP, CONFIG, {"url": "ldap://a#," * ADDRESSES_MAX + "ldap://user:pw@evil"})
    assert shown["url"].endswith(",ldap://user:<redacted>@evil")


@pytest.mark.parametrize("newline", ["\n", "\r\n", " ", "\\n", ""])
@pytest.mark.parametrize("key_format", [PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL, PrivateFormat.OpenSSH])
def test_only_the_private_key_in_a_bundle_is_redacted(key_format, newline):
    key = ec.generate_private_key(ec.SECP256R1()).private_bytes(Encoding.PEM, key_format, NoEncryption())
    begin, *body, end = key.decode().splitlines()
    certificate = ["-----BEGIN CERTIFICATE-----", "A" * 64, "-----END CERTIFICATE-----"]
    shown = select_safe_data(LDAP, CONFIG, {"certificate": newline.join([begin, *body, end, *certificate])})
    assert shown == {"certificate": newline.join([begin, REDACTED, end, *certificate])}


@pytest.mark.guarantee(label="G52")
@pytest.mark.parametrize(
    "disguise",
    [
        "PAYLOAD # ://:@",
        "PAYLOAD # https://user:password@host",
        "# -----BEGIN PRIVATE KEY-----\nPAYLOAD\n# -----END PRIVATE KEY-----",
        "-----BEGIN PRIVATE KEY-----\nPAYLOAD\n-----END PRIVATE KEY-----",
        f"-----BEGIN PRIVATE KEY-----{'A' * 64}\nPAYLOAD\n-----END PRIVATE KEY-----",  # two comments in SQL
        f"# -----BEGIN PRIVATE KEY----- {'A' * 64}\nPAYLOAD = []",
        "a://b:,c://PAYLOAD,@",
    ],
)
def test_no_safe_field_can_be_hidden_by_disguising_it_as_a_credential(disguise):
    for mount_type, names in SAFE_FIELDS.items():
        prefix, _, kind = mount_type.rpartition("/")
        mount = msgspec.structs.replace(LDAP, type=kind, is_auth=bool(prefix))
        # In an address, the text after `#` is a fragment, which has no effect.
        plain = {name for name in names if "." not in name} - (ADDRESS_FIELDS if disguise[0] == "#" else set())
        declaration = Path("a", fields={name: Text() for name in plain})
        shown = select_safe_data(mount, declaration, dict.fromkeys(plain, disguise))
        assert [name for name in plain if "PAYLOAD" not in shown[name]] == [], mount_type


@pytest.mark.parametrize("delimiter", [*"\"'`,;(){}[]\\ \n", "$$"])
def test_text_that_leaves_its_string_or_list_item_is_not_redacted_as_a_password(delimiter):
    data = {"binddn": f"a://b:{delimiter}PAYLOAD@"}
    assert select_safe_data(LDAP, CONFIG, data) == data


@pytest.mark.parametrize(
    ("mount", "declaration"),
    [
        (msgspec.structs.replace(LDAP, is_external=True), CONFIG),
        (msgspec.structs.replace(LDAP, type="python-plugin"), CONFIG),
        (LDAP, None),
        (LDAP, replace(CONFIG, fields={}, accepts_any_fields=True)),
        (LDAP, replace(CONFIG, fields={"binddn": Text(secret=True)})),
        (LDAP, replace(CONFIG, fields={"binddn": Ignored()})),
        (LDAP, replace(CONFIG, pattern="config/{binddn}")),
    ],
    ids=["external plugin", "Python plugin", "no route", "undeclared", "secret", "placeholder", "also in the URL"],
)
def test_safe_name_is_redacted_unless_a_built_in_route_uses_it_as_an_ordinary_field(mount, declaration):
    assert select_safe_data(mount, declaration, {"binddn": "x"}) == {"binddn": REDACTED}


def test_only_a_route_of_a_built_in_kv_mount_has_content():
    kv, data = msgspec.structs.replace(LDAP, type="kv"), {"k": "v"}
    assert select_kv_content(kv, CONFIG, data) == data
    assert select_kv_content(kv, None, data) == {}
    assert select_kv_content(msgspec.structs.replace(kv, is_external=True), CONFIG, data) == {}
