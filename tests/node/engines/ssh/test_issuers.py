"""Several issuers of an SSH mount. `tests/compat/test_ssh_peer.py` compares the responses with OpenBao's."""

import asyncio

import pytest
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import load_ssh_public_identity

from strongroom_node.engines.ssh import issuer_store, keypair
from strongroom_node.sdk.errors import BadRequest

ROLE = {"key_type": "ca", "allow_user_certificates": True, "allowed_users": "*", "default_user": "ann"}
GENERATED = {"key_type": "ed25519"}


def create_key_pair():
    private = ed25519.Ed25519PrivateKey.generate()
    public = keypair.encode_public_key(private.public_key())
    return {"private_key": keypair.encode_private_key(private), "public_key": public}


async def add_issuer(ssh, name, **fields):
    return await ssh.body("update", f"issuers/import/{name}", fields or GENERATED)


async def find_signer(ssh, role):
    """Sign with a role, and return the name of the issuer whose key signed."""
    issued = await ssh.body("update", f"issue/{role}", GENERATED)
    certificate = load_ssh_public_identity(issued["signed_key"].encode())
    certificate.verify_cert_signature()
    issuer = await ssh.body("read", f"issuer/{issued['issuer_id']}")
    assert keypair.encode_public_key(certificate.signature_key()) == issuer["public_key"].strip()
    return issuer["issuer_name"]


async def test_role_signs_with_the_issuer_that_its_reference_currently_resolves_to(ssh):
    old, _ = await add_issuer(ssh, "old"), await add_issuer(ssh, "new")
    references = {"default": "", "by-id": old["issuer_id"], "by-name": "new"}
    for role, reference in references.items():
        await ssh.request("update", f"roles/{role}", {**ROLE, "issuer_ref": reference})
    assert [await find_signer(ssh, role) for role in references] == ["old", "old", "new"]
    await ssh.request("update", "config/issuers", {"default": "new"})
    assert [await find_signer(ssh, role) for role in references] == ["new", "old", "new"]
    assert await ssh.body("read", "issuer/old") == old


@pytest.mark.parametrize(("operation", "fields"), [("delete", {}), ("update", {"issuer_name": "other"})])
async def test_role_whose_issuer_is_deleted_does_not_sign_with_the_default(ssh, operation, fields):
    await add_issuer(ssh, "production")
    await add_issuer(ssh, "test")
    await ssh.request("update", "roles/r", {**ROLE, "issuer_ref": "test"})
    (warning,) = (await ssh.request(operation, "issuer/test", fields)).warnings
    assert warning.startswith("1 roles reference 'test'")
    with pytest.raises(BadRequest, match="unable to find issuer for reference: test"):
        await find_signer(ssh, "r")


@pytest.mark.parametrize("path", ["config/ca", "issuer/default"])
async def test_deleting_the_default_issuer_erases_its_key_and_promotes_no_other(ssh, path):
    await add_issuer(ssh, "first")
    await add_issuer(ssh, "second", **GENERATED, set_default=True)
    await ssh.request("update", "roles/r", ROLE)
    assert (await ssh.request("delete", path)).warnings
    await add_issuer(ssh, "third")
    with pytest.raises(BadRequest, match="keys haven't been configured yet"):
        await find_signer(ssh, "r")
    names = [issuer.stored.name for issuer in issuer_store.iterate_issuers(ssh.view)]
    assert sorted(names) == ["first", "third"]


async def test_config_ca_never_replaces_the_default_issuer_and_reuses_an_existing_issuer_with_the_same_key(ssh):
    pair = create_key_pair()
    await add_issuer(ssh, "first")
    known = await add_issuer(ssh, "known", **pair)
    with pytest.raises(BadRequest, match="already configured"):
        await ssh.request("update", "config/ca", pair)
    await ssh.request("delete", "config/ca")
    await ssh.request("update", "config/ca", pair)
    assert await ssh.body("read", "issuer/default") == known
    assert (await ssh.body("list", "issuers"))["keys"] == [known["issuer_id"]]


@pytest.mark.parametrize("path", ["config/ca", "issuers/import/same"])
async def test_only_one_of_two_concurrent_issuer_creations_succeeds(ssh, path):
    writes = (ssh.request("update", path, GENERATED) for _ in range(2))
    results = await asyncio.gather(*writes, return_exceptions=True)
    assert sum(isinstance(result, BadRequest) for result in results) == 1
    assert len((await ssh.body("list", "issuers"))["keys"]) == 1


async def test_unknown_issuer_reference_does_not_change_the_default_issuer(ssh):
    first = await add_issuer(ssh, "first")
    with pytest.raises(BadRequest, match="unable to find issuer"):  # OpenBao returns 500
        await ssh.request("update", "config/issuers", {"default": "none"})
    assert await ssh.body("read", "config/issuers") == {"default": first["issuer_id"]}


async def test_name_cannot_be_the_id_of_another_issuer(ssh):
    first = await add_issuer(ssh, "first")
    with pytest.raises(BadRequest, match="already in use"):
        await add_issuer(ssh, first["issuer_id"])


async def test_number_of_issuers_is_limited_and_their_list_is_paginated(ssh, monkeypatch):
    monkeypatch.setattr(issuer_store, "ISSUERS_MAX", 3)
    ids = sorted([(await add_issuer(ssh, name))["issuer_id"] for name in "abc"])
    with pytest.raises(BadRequest, match="at most 3 issuers"):
        await add_issuer(ssh, "d")
    page = await ssh.body("list", "issuers", {"after": ids[0], "limit": 1})
    assert page["keys"] == list(page["key_info"]) == ids[1:2]


async def test_only_the_first_line_of_an_imported_public_key_is_published(ssh):
    pair = create_key_pair()
    line = pair["public_key"] + " me@home\n"
    await add_issuer(ssh, "a", **pair | {"public_key": line + create_key_pair()["public_key"]})
    assert (await ssh.request("read", "issuer/a/public_key")).raw.body.decode() == line
