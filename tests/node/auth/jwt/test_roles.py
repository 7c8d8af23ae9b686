"""Managing roles."""

import pytest

from strongroom_node.auth.jwt import roles
from strongroom_node.sdk.errors import BadRequest

JWT = {"role_type": "jwt", "user_claim": "sub", "bound_subject": "ann"}


def test_form_marks_the_fields_that_a_new_role_needs():
    (fields,) = (path.fields for path in roles.PATHS if "user_claim" in path.fields)
    assert [name for name, field in fields.items() if field.required and name != "name"] == ["user_claim"]
    assert fields["allowed_redirect_uris"].description.startswith("Required for role_type oidc")


async def test_role_update_keeps_omitted_fields(mount):
    response = await mount.request(
        "update", "role/Dev", {**JWT, "max_age": 60, "policies": "p", "verbose_oidc_logging": 1}
    )
    assert "verbose_oidc_logging" in response.warnings[0]
    await mount.request("update", "role/dev", {"role_type": "jwt", "clock_skew_leeway": -1, "verbose_oidc_logging": 0})
    data = await mount.body("read", "role/DEV")
    assert (data["max_age"], data["clock_skew_leeway"], data["token_policies"]) == (60, -1, ["p"])
    assert (data["bound_claims"], data["oidc_scopes"]) == (None, None)
    assert await mount.body("list", "role") == {"keys": ["dev"]}


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"role_type": ""}, "'allowed_redirect_uris' must be set"),
        ({"role_type": "saml"}, "invalid 'role_type'"),
        ({"user_claim": ""}, "a user claim must be defined"),
        ({"bound_subject": ""}, "at least one bound constraint"),
        ({"bound_claims_type": "regex"}, "invalid 'bound_claims_type'"),
        ({"bound_claims": {"a": {"b": "c"}}}, 'bound claim "a"'),
        ({"bound_claims": {"a": None}}, 'bound claim "a"'),
        ({"bound_claims": {"a": [1]}, "bound_claims_type": "glob"}, 'bound claim "a"'),
        ({"claim_mappings": {"a": "role"}}, "reserved"),
        ({"claim_mappings": {"a": "x", "b": "x"}}, "multiple claims"),
        ({"token_type": "batch", "token_num_uses": 2}, "limited use count"),
    ],
)
async def test_invalid_role_is_rejected(mount, fields, message):
    with pytest.raises(BadRequest, match=message):
        await mount.request("update", "role/dev", {**JWT, **fields})
    assert await mount.request("read", "role/dev") is None
