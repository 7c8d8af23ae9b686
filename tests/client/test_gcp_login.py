"""The request that has Google sign a service account's JWT."""

import pytest

from strongroom_client.auth import gcp_login
from strongroom_client.errors import CredentialsUnavailable


@pytest.mark.parametrize("body", [b"{,}", b'{"a": "\xff"}', b"[" * 15_000], ids=["syntax", "utf8", "nesting"])
def test_malformed_signing_response_is_reported(vault, monkeypatch, body):
    monkeypatch.setattr(gcp_login, "SIGNING_API", f"{vault.address}/v1")
    vault.add_response("POST", "deploy:signJwt", body)
    with pytest.raises(CredentialsUnavailable, match=r"status 200\): unexpected response"):
        gcp_login._sign_jwt("token", "deploy", {})
