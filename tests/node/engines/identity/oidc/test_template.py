"""Rendering and validation of claim templates."""

import base64

import pytest

from strongroom_node.engines.identity.oidc.template import decode_template, render_claims, validate_template
from strongroom_node.policy.template import AliasContext, GroupContext, IdentityContext
from strongroom_node.sdk.errors import BadRequest

ANN = IdentityContext(
    id="1",
    name="ann",
    metadata={"team": "a"},
    aliases=(AliasContext("2", "ann@x", "ldap_1", {"mail": "m"}, {"desk": "7"}),),
    groups=(GroupContext("3", "ops"), GroupContext("4", "all")),
)


@pytest.mark.parametrize(
    ("selector", "value"),
    [
        ("identity.entity.id", "1"),
        ("identity.entity.name", "ann"),
        ("identity.entity.metadata", {"team": "a"}),
        ("identity.entity.metadata.team", "a"),
        ("identity.entity.metadata.none", ""),
        ("identity.entity.groups.ids", ["3", "4"]),
        ("identity.entity.groups.names", ["ops", "all"]),
        ("identity.entity.aliases.ldap_1.name", "ann@x"),
        ("identity.entity.aliases.ldap_1.metadata", {"mail": "m"}),
        ("identity.entity.aliases.ldap_1.custom_metadata.desk", "7"),
        ("identity.entity.aliases.other.custom_metadata", {}),
        ("time.now", 1000),
        ("time.now.plus.1m", 1060),
        ("time.now.minus.1h", -2600),
    ],
)
def test_template_parameter_is_replaced_by_its_value(selector, value):
    assert render_claims(f'{{"v": {{{{ {selector} }}}}}}', ANN, 1000) == {"v": value}


@pytest.mark.parametrize("name", ['"', "\\", '", "admin": true, "x": "', "{{time.now}}", "\u2028", "\0"])
def test_entity_name_cannot_inject_claims(name):
    assert render_claims('{"n": {{identity.entity.name}}}', IdentityContext("1", name), 0) == {"n": name}


@pytest.mark.parametrize(
    "template",
    [
        "x",
        "[]",
        "{",
        '{"a": {{identity.entity.foo}}}',
        '{"a": {{time.now.plus.x}}}',
        '{"a": "{{identity.entity.name}}"}',
        '{"a": ' + "[" * 100_000,
        "{" + " " * 20_000 + "}",
        *(f'{{"{name}": 1}}' for name in ("iss", "sub", "aud", "exp", "iat", "namespace", "nonce", "at_hash")),
    ],
)
def test_invalid_template_is_rejected(template):
    with pytest.raises(BadRequest):
        validate_template(template)


def test_template_is_decoded_from_base64_and_its_claims_are_listed():
    assert decode_template(base64.b64encode(b'{"a": 1}').decode()) == '{"a": 1}'
    assert validate_template("") == ()
    assert validate_template('{"a": 1, "b": {}}') == ("a", "b")
