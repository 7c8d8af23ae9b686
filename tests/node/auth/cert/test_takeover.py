"""CRLs without an issuer and tokens without a key hash, which a takeover from Vault leaves."""

import pytest
from support.fakes.vault import FakeResponse, running_fake
from support.samples.certificates import DAY, SampleCA

from strongroom_node.auth.cert import ENGINE, revocation
from strongroom_node.auth.cert.login import KEY_IDS_FIELD
from strongroom_node.auth.cert.records import CRLS, StoredCRL, encode_serial
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry


async def test_crl_stored_without_an_issuer_is_replaced_only_by_a_newer_verified_crl_from_the_same_ca(cert, ca):
    other_ca = SampleCA("Other")
    await cert.role("web", ca)
    await cert.role("other", other_ca)
    old, new = ca.issue(), ca.issue()
    with running_fake() as server:
        serials = frozenset({encode_serial(old.certificate.serial_number)})
        crl = StoredCRL(
            issuer=b"", serials=serials, url=f"{server.address}/crl", next_update=(ca.now + 2 * DAY).timestamp()
        )
        with cert.engine.view.transaction() as tx:
            CRLS.put(tx, "carried", None, crl)
        await tx.commit()
        for served, revoked, allowed in (
            (ca.revoke(days=1), [old], [new]),
            (other_ca.revoke(days=3), [old], [new]),
            (SampleCA("Unknown").revoke(new, days=3), [old, new], []),
            (ca.revoke(new, days=1), [old, new], []),
            (ca.revoke(new, days=3), [new], [old]),
        ):
            server.responses["GET", "/crl"] = [FakeResponse(200, served, {})]
            cert.engine.crl_refresh_times.clear()
            await revocation.refresh_crls(cert.engine)
            for client in revoked:
                with pytest.raises(BadRequest, match="no chain matching"):
                    await cert.login(client)
            for client in allowed:
                assert await cert.login(client)


async def test_token_migrated_from_vault_renews_only_with_the_same_client_key_ca_and_common_name(cert, ca):
    other_ca = SampleCA("Other")
    await cert.request("update", "certs/web", {"certificate": ca.pem + other_ca.pem})
    client = ca.issue("ann")
    metadata = (await cert.login(client)).metadata

    async def renew(issued):
        internal = {KEY_IDS_FIELD: [metadata["subject_key_id"], metadata["authority_key_id"]]}
        token = TokenEntry(key="h", meta=metadata)
        request = Request(Operation.RENEW, "", auth=token, secret_data=internal, client_certificate=issued.der)
        return await ENGINE.renew_login(cert.engine, request)

    assert await renew(ca.issue("ann", key=client.key))
    for other in (
        ca.issue("ann"),
        other_ca.issue("ann", key=client.key),
        ca.issue("bob", key=client.key),
    ):
        with pytest.raises(BadRequest, match="not matching client identity"):
            await renew(other)
