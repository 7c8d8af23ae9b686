"""The passthrough headers that an engine may read."""

import pytest

from strongroom_node.sdk.mount import Mount, MountConfig
from strongroom_node.sdk.request import Operation, Request


@pytest.mark.parametrize(
    ("name", "value", "is_passed"),
    [
        ("X-Custom", "a", True),
        ("Authorization", "Negotiate a", True),
        ("Authorization", "Bearer a", False),
        ("X-Custom", "the own-token", False),
        ("X-VAULT-MFA", "totp:123456", False),
        ("X-Vault-Inline-Auth-Parameter-Password", "a", False),
    ],
)
def test_passthrough_header_is_withheld_if_it_carries_a_credential(name, value, is_passed):
    config = MountConfig(passthrough_request_headers=(name,))
    mount = Mount(path="a/", type="a", uuid="1", accessor="a_1", config=config)
    request = Request(Operation.READ, "a/b", token="own-token", headers={name: value}, mount=mount)
    assert request.header(name) == (value if is_passed else "")
