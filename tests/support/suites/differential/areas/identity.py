"""Entities, groups, aliases, login MFA and the OIDC provider."""

import base64

from support.suites.differential.areas import AS_WRITTEN, ENTERPRISE, LENIENT
from support.suites.differential.case import Case, Step, With
from support.suites.differential.values import URL

_ENTITY = Step("identity/entity", {"name": "$name"}, {"entity": "id"}, "identity/entity/id/$entity")
_MEMBER = Step("identity/group", {"name": "member-$name"}, {"member": "id"}, "identity/group/id/$member")
_GROUP = Step("identity/group", {"name": "$name"}, {"group": "id"}, "identity/group/id/$group")
_EXTERNAL = Step("identity/group", {"name": "$name", "type": "external"}, {"group": "id"}, "identity/group/id/$group")
_ACCESSOR = Step("sys/auth/token", keep={"accessor": "accessor"}, method="GET")
_ALIAS = {"name": "$name", "mount_accessor": "$accessor", "canonical_id": "$entity"}
_GROUP_ALIAS = {**_ALIAS, "canonical_id": "$group"}
_MEMBERS = {
    "member_entity_ids": ["$entity", "$entity"],
    "member_group_ids": ["$member", "$member"],
    "name": "New $name",
}
_KEY = Step("identity/oidc/key/$name", {"algorithm": "ES256", "allowed_client_ids": "*"})
_PINGID = """use_base64_key=c2VjcmV0
use_signature=true
token=t
idp_url=https://127.0.0.1:1/pingid
org_alias=o
admin_url=https://127.0.0.1:1/admin
authenticator_url=https://127.0.0.1:1/ppm
"""
_METHODS = {
    "totp": ({"issuer": "shop"}, {"algorithm": "SHA256", "digits": "8", "skew": "0", "period": "1m"}),
    "duo": ({"secret_key": "s", "integration_key": "i", "api_hostname": "127.0.0.1"}, {}),
    "okta": ({"org_name": "shop", "api_token": "t"}, {"base_url": "Okta.Test"}),
    "pingid": ({"settings_file_base64": base64.b64encode(_PINGID.encode()).decode()}, {}),
}


def _create_method(kind):
    path = f"identity/mfa/method/{kind}"
    return Step(path, _METHODS[kind][0], {"method": "method_id"}, f"{path}/$method")


CASES = (
    Case("identity/entity/name/$name", {"policies": "a"}, only=("disabled", "metadata", "policies")),
    Case("identity/entity/id/$entity", values={"name": "New $name", "external_id": "$name"}, setup=(_ENTITY,)),
    Case(
        "identity/group/name/$name",
        {"policies": "a"},
        {**_MEMBERS, "type": "external"},
        (_ENTITY, _MEMBER),
        only=("member_entity_ids", "member_group_ids", "metadata", "policies", "type"),
    ),
    Case("identity/group/id/$group", values=_MEMBERS, setup=(_GROUP, _ENTITY, _MEMBER)),
    *(
        Case(
            f"identity/{kind}/id/$alias",
            _ALIAS,
            {"name": "New $name", "external_id": With("$name", issuer="i"), "issuer": With("I-$name", external_id="e")}
            if kind == "entity-alias"
            else {"name": "New $name"},
            (_ACCESSOR, _ENTITY, Step(f"identity/{kind}", _ALIAS, {"alias": "id"}, "identity/entity/id/$entity")),
        )
        for kind in ("alias", "entity-alias")
    ),
    Case(
        "identity/group-alias/id/$alias",
        _GROUP_ALIAS,
        {"name": "New $name"},
        (_ACCESSOR, _EXTERNAL, Step("identity/group-alias", _GROUP_ALIAS, {"alias": "id"}, "identity/group/id/$group")),
    ),
    *(
        Case(
            f"identity/mfa/method/{kind}/$method", base, {**values, "method_name": "New-$name"}, (_create_method(kind),)
        )
        for kind, (base, values) in _METHODS.items()
    ),
    Case(
        "identity/mfa/login-enforcement/$name",
        {"mfa_method_ids": "$method", "identity_entity_ids": "$entity"},
        {
            "auth_method_accessors": ["$accessor", "$accessor"],
            "auth_method_types": ["userpass", "token", "userpass"],
            "identity_entity_ids": With(["$entity", "$entity"], auth_method_types="userpass"),
            "identity_group_ids": ["$group", "$group"],
            "mfa_method_ids": ["$method", "$method"],
        },
        (_ACCESSOR, _ENTITY, _GROUP, _create_method("totp")),
    ),
    Case(
        "identity/oidc/assignment/$name",
        values={"entity_ids": ["$entity", "later", "$entity"], "group_ids": ["Later", "$group"]},
        setup=(_ENTITY, _GROUP),
    ),
    Case(
        "identity/oidc/client/$name",
        {"key": "$name", "assignments": "$name"},
        {
            "assignments": ["allow_all", "$name", "allow_all"],
            "client_type": "public",
            "redirect_uris": [URL, "http://A/", URL],
        },
        (_KEY, Step("identity/oidc/assignment/$name")),
        volatile=("client_id", "client_secret"),
    ),
    Case("identity/oidc/config", values={"issuer": "https://Shop.Test:8200"}),
    Case("identity/oidc/key/$name", {"algorithm": "ES256"}, {"algorithm": "EdDSA"}),
    Case(
        "identity/oidc/provider/$name",
        {"scopes_supported": "$name", "issuer": "https://shop.test"},
        {"issuer": "https://Shop.Test:8200", "scopes_supported": ["$name", "$name"]},
        (Step("identity/oidc/scope/$name", {"template": "{}"}),),
    ),
    Case(
        "identity/oidc/role/$name",
        {"key": "$name", "client_id": "c"},
        {"template": '{ "Name": {{identity.entity.name}} }\n'},
        (_KEY,),
    ),
    Case("identity/oidc/scope/$name", values={"template": '{ "Name": {{identity.entity.name}} }\n'}),
)

NOT_COMPARED = {
    "/identity/oidc/provider/{}/*": "is the OIDC protocol",
}

_ALIASES = "identity/entity-alias/*|identity/group-alias/*"

EXPECTED = {
    "identity/alias/* * * status|name": "Vault panics when an alias is updated through this deprecated path.",
    "identity/*alias/* - unset external_id|issuer": ENTERPRISE,
    "identity/entity-alias/* external_id|issuer * status": ENTERPRISE,
    f"{_ALIASES} * * status": (
        "An update always returns the IDs, where Vault returns 204 if nothing changes. An empty name or accessor leaves "
        "it unchanged, where Vault rejects that for a group's alias."
    ),
    "identity/group/* type *null|*empty status": LENIENT,
    "identity/mfa/login-enforcement/* mfa_method_ids *null|*empty status": "No login could pass without a method.",
    "identity/mfa/login-enforcement/* mfa_method_ids omitted status": "An update keeps the methods that it omits.",
    "identity/mfa/login-enforcement/* - orphan status": "A deleted target stays listed, and must not block a change.",
    "identity/mfa/method/* - orphan status": "The server generates method IDs, so a write cannot revive a deleted one.",
    "identity/mfa/method/okta/* base_url|production * base_url|production": "`production` is stored as its `base_url`.",
    "identity/oidc/provider/* allowed_client_ids untidy *": AS_WRITTEN,
    "identity/oidc/role/* client_id *null|*empty client_id": "It is random. An empty one keeps the ID that verifiers know.",
    "identity/oidc/assignment/*|identity/oidc/client/* *_ids|assignments|redirect_uris untidy *": AS_WRITTEN,
}
