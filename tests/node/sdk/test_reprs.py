"""Objects that hold secrets, whose reprs end up in error reports and logs."""

import pytest

from strongroom_node.core.ceremonies.endpoints import CeremonyRequest
from strongroom_node.identity.mfa.records import DuoSettings, OktaSettings, PingIDSettings
from strongroom_node.identity.mfa.services.service import MFAServiceUser
from strongroom_node.sdk.crypto.certificates import Block
from strongroom_node.seals.transit.client import TransitResponse


@pytest.mark.parametrize(
    "holder",
    [
        CeremonyRequest("POST", {"key": "hidden"}, is_authorized=False),
        Block("PRIVATE KEY", b"hidden"),
        MFAServiceUser("ann", "127.0.0.1", "hidden"),
        DuoSettings(secret_key="hidden", integration_key="hidden", api_hostname="duo.example"),
        OktaSettings(org_name="acme", api_token="hidden"),
        PingIDSettings(key=b"hidden", token="hidden", org_alias="acme", idp_url="https://ping.example"),
        TransitResponse(data={"plaintext": "hidden"}, auth={"client_token": "hidden"}),
    ],
    ids=lambda holder: type(holder).__name__,
)
def test_repr_omits_the_secret(holder):
    assert "hidden" not in repr(holder)
