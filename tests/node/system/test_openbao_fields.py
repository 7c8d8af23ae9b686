"""A field with which OpenBao restricts access or guards a write is rejected by name, not ignored."""

import pytest
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest


@pytest.mark.parametrize(
    ("path", "body", "field", "rejected", "accepted"),
    [
        ("secret/config", {}, "metadata_cas_required", [True], [False]),
        ("secret/metadata/a", {}, "metadata_cas_required", [True], [False]),
        ("secret/metadata/a", {}, "metadata_cas", [0, "0", 1], [-1, "-1"]),
        ("identity/oidc/client/c", {}, "authorization_code", [False, "false"], [True, "true"]),
        ("auth/jwt/config", {}, "override_allowed_server_names", [["a.example"]], None),
        ("sys/namespaces/n", {}, "seal", ['seal "shamir" {}'], []),
        ("sys/namespaces/n", {}, "pgp_keys", [["key"]], [[]]),
    ],
)
async def test_restricting_field_is_rejected_by_name_unless_it_is_empty(path, body, field, rejected, accepted):
    async with running_node() as node:
        await node.request("update", "sys/auth/jwt", type="jwt")
        for value in rejected:
            error = await node.expect_error("update", path, "root", {**body, field: value})
            assert isinstance(error, BadRequest)
            assert f'"{field}": this field is not supported' in error.messages[0]
        for value in () if accepted is None else (*accepted, "", None):
            await node.request("update", path, "root", {**body, field: value})
