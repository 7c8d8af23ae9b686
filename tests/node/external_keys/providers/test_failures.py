"""Providers and seals distinguish an outage from invalid input and from a key that can never work."""

from types import SimpleNamespace

import pkcs11
import pytest
from support.fakes.scripted_http import ScriptedServer, fail, respond
from support.harness.external_keys import get_external_keys
from support.suites.external_key_suite import CONFIG

from strongroom_node.external_keys.provider import translate_client_errors
from strongroom_node.external_keys.providers import awskms
from strongroom_node.external_keys.providers.pkcs11 import _run_operation, _use_key
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable, Unavailable, UpstreamFailed
from strongroom_node.seals import gcpckms
from strongroom_node.seals.registry import create_seal
from strongroom_storage.seal.errors import SealUnavailable
from strongroom_storage.seal.wrapped import WrappedKey

AWS_KEYS = {"access_key": "a", "secret_key": "s"}


@pytest.fixture
async def server():
    async with ScriptedServer() as server:
        yield server


async def register_transit(node, server, **description):
    server.script("transit/keys/k", respond(200, {"data": {"keys": {"1": 1}, **description}}))
    await node.request("update", CONFIG, "root", {"plugin": "transit", "address": server.address, "token": "s.token"})
    await node.request("update", f"{CONFIG}/keys/k", name="k", version=1)
    await node.request("update", f"{CONFIG}/keys/k/grants/app")


async def register_aws(node, server, *, verify=False, **keys):
    await node.request("update", CONFIG, plugin="awskms", region="eu-west-1", endpoint=server.address, **keys)
    await node.request("update", f"{CONFIG}/keys/k", kms_key_id="k", verify=verify)
    await node.request("update", f"{CONFIG}/keys/k/grants/app")
    return get_external_keys(node, "app")


@pytest.mark.parametrize(
    ("status", "errors", "error_type"),
    [
        (500, ["local node not active but active cluster node not found"], SystemUnreachable),
        (500, ["1 error occurred:\n\t* leadership lost while committing log"], SystemUnreachable),
        (500, ["internal error"], SystemUnreachable),
        (500, [], SystemUnreachable),
        (400, ["context canceled"], SystemUnreachable),
        (403, ["error performing token check: Vault is sealed"], SystemUnreachable),
        (307, [], SystemUnreachable),
        (500, ["an unknown failure of a storage"], Unavailable),
    ],
)
async def test_outage_of_a_transit_server_is_not_a_replaced_key(node, server, status, errors, error_type):
    await register_transit(node, server)
    server.script("transit/encrypt/k", respond(200, {"data": {"ciphertext": "vault:v1:YQ=="}}))
    await node.request("update", "app/keys/e", type="external-key", external_key_ref="hsm:k")
    server.script("transit/decrypt/k", fail(status, *errors, Location=f"{server.address}/v1/transit/decrypt/k"))
    error = await node.expect_error("update", "app/encrypt/e", plaintext="YQ==")
    assert (type(error), "external-keys/hsm" in str(error)) == (error_type, True)
    seal = create_seal("transit", {"address": server.address, "mount_path": "transit", "key_name": "k", "token": "s.t"})
    with pytest.raises(SealUnavailable):
        await seal.service.decrypt(WrappedKey("", b"vault:v1:YQ=="))


async def test_invalid_input_with_status_500_is_the_callers_fault(node, server):
    await register_transit(node, server)
    server.script("transit/decrypt/k", fail(500, "failed to RSA decrypt the ciphertext: crypto/rsa: decryption error"))
    with pytest.raises(BadRequest):
        await get_external_keys(node, "app").decrypt("hsm:k", b"a")


@pytest.mark.parametrize("code", ["RequestTimeoutException", "KMSInternalException", "DependencyTimeoutException"])
async def test_temporary_aws_error_with_status_400_is_an_outage(node, server, code):
    server.script("", respond(400, {"__type": code}))
    keys = await register_aws(node, server, **AWS_KEYS)
    with pytest.raises(SystemUnreachable, match=code):
        await keys.decrypt("hsm:k", b"a")


async def test_failure_to_load_the_nodes_aws_credentials_is_an_outage(node, server, monkeypatch):
    async def time_out(_system):
        raise UpstreamFailed("ReadTimeoutError")

    monkeypatch.setattr(awskms, "load_node_credentials", time_out)
    keys = await register_aws(node, server)
    with pytest.raises(SystemUnreachable):
        await keys.decrypt("hsm:k", b"a")


@pytest.mark.parametrize(
    "details", [(409, "ABORTED", ""), (499, "CANCELLED", ""), (400, "INVALID_ARGUMENT", "The checksum did not match")]
)
def test_interrupted_or_corrupted_call_to_cloud_kms_is_temporary(details):
    error = CloudError("GCP", "decrypt", *details)
    assert isinstance(gcpckms._classify_error("decrypt", error), SealUnavailable)
    with pytest.raises(Unavailable), translate_client_errors():
        raise error


@pytest.mark.parametrize(
    ("operation", "is_down", "error_type"),
    [
        ("decrypt", True, pkcs11.GeneralError),
        ("sign", True, pkcs11.GeneralError),
        ("decrypt", False, BadRequest),
        ("sign", False, Unavailable),
    ],
)
def test_unspecific_hsm_error_concerns_the_token_if_a_search_fails_too(operation, is_down, error_type):
    def fail_call(*_arguments, **_options):
        raise pkcs11.GeneralError

    def work(_session, settings):
        key = SimpleNamespace(sign=fail_call, decrypt=fail_call)
        return _run_operation(key, operation, settings, b"a", pkcs11.Mechanism.RSA_PKCS, None)

    with pytest.raises(error_type):
        _use_key(work, {"mechanism": ""}, SimpleNamespace(get_objects=fail_call if is_down else lambda _query: []))


async def test_key_that_can_never_work_is_rejected_at_once(node, server):
    for description in ({"derived": True}, {"type": "hmac"}):
        with pytest.raises(BadRequest, match="not supported"):
            await register_transit(node, server, **description)
    await node.request("delete", CONFIG)
    for usage in ("ENCRYPT_DECRYPT", "KEY_AGREEMENT", "GENERATE_VERIFY_MAC"):
        server.script("", respond(200, {"KeyMetadata": {"KeyUsage": usage}}))
        with pytest.raises(BadRequest, match=usage):
            await register_aws(node, server, verify=True, **AWS_KEYS)
