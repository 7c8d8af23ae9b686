"""Response wrapping: a wrapping token can be unwrapped exactly once."""

import asyncio
import base64
import json
from functools import partial

import msgspec
import pytest
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature

from strongroom_node.core.ceremonies.endpoints import handle_ceremony_request
from strongroom_node.core.wrapping import INVALID_TOKEN
from strongroom_node.sdk import errors
from strongroom_node.sdk.request import Operation, Request


async def create_token(node, *policies):
    """Create a token with the default policy and the given ones."""
    return (await node.request("update", "auth/token/create", policies=["default", *policies])).auth.client_token


async def wrap_data(node, ttl=60.0, **data):
    """Wrap data and return the wrap info."""
    return (await node.request("update", "sys/wrapping/wrap", wrap=ttl, **(data or {"v": "1"}))).wrap_info


def parse_body(response):
    return json.loads(response.raw.body)


async def expect_bad_request(node, path, token="root", /, **fields):
    error = await node.expect_error("update", path, token, **fields)
    assert isinstance(error, errors.BadRequest)
    return error.messages[0]


async def test_unwrap_returns_the_original_response_once(node):
    info = await wrap_data(node, a="1", deep={"k": True})
    original = parse_body(await node.request("update", "sys/wrapping/unwrap", token=info.token))
    assert original["data"] == {"a": "1", "deep": {"k": True}}
    assert original["request_id"] == "r"
    assert original["wrap_info"] is None
    assert await expect_bad_request(node, "sys/wrapping/unwrap", token=info.token) == INVALID_TOKEN
    assert await expect_bad_request(node, "sys/wrapping/unwrap", info.token) == INVALID_TOKEN


async def test_only_one_of_concurrent_unwraps_succeeds(node):
    info = await wrap_data(node)
    by_body = [node.request("update", "sys/wrapping/unwrap", token=info.token) for _ in range(4)]
    by_token = [node.request("update", "sys/wrapping/unwrap", info.token) for _ in range(4)]
    results = await asyncio.gather(*by_body, *by_token, return_exceptions=True)
    assert sum(not isinstance(result, Exception) for result in results) == 1
    assert all(
        isinstance(result, (errors.BadRequest, errors.PermissionDenied))
        for result in results
        if isinstance(result, Exception)
    )


async def test_unwrap_and_rewrap_leave_no_token_or_cubbyhole_records(node):
    before = node.core.components.barrier.view("").walk("token") + node.core.components.barrier.view("").walk(
        "cubbyhole"
    )
    await node.request("update", "sys/wrapping/unwrap", token=(await wrap_data(node)).token)
    await node.request("update", "sys/wrapping/unwrap", (await wrap_data(node)).token)
    info = await wrap_data(node)
    rewrapped = (await node.request("update", "sys/wrapping/rewrap", token=info.token)).wrap_info
    await node.request("update", "sys/wrapping/unwrap", rewrapped.token)
    info = await wrap_data(node)
    await node.expect_error("update", "sys/wrapping/rewrap", info.token)
    assert (
        node.core.components.barrier.view("").walk("token") + node.core.components.barrier.view("").walk("cubbyhole")
        == before
    )


async def test_wrapping_token_in_the_body_does_not_authenticate_the_request(node):
    info = await wrap_data(node)
    assert isinstance(
        await node.expect_error("update", "sys/wrapping/unwrap", "", token=info.token), errors.PermissionDenied
    )
    assert await expect_bad_request(node, "sys/wrapping/unwrap", "", token="hvs.unknown") == INVALID_TOKEN
    assert parse_body(await node.request("update", "sys/wrapping/unwrap", token=info.token))["data"] == {"v": "1"}


async def test_same_wrapping_token_may_be_in_header_and_body(node):
    info, other = await wrap_data(node), await wrap_data(node, v="2")
    assert parse_body(await node.request("update", "sys/wrapping/unwrap", info.token, token=info.token))["data"] == {
        "v": "1"
    }
    assert parse_body(await node.request("update", "sys/wrapping/unwrap", token=other.token))["data"] == {"v": "2"}


async def test_wrapping_token_is_denied_on_other_paths(node):
    await node.request("update", "secret/data/x", data={"a": 1})
    for operation, path in (("read", "secret/data/x"), ("update", "auth/token/create"), ("read", "sys/mounts")):
        info = await wrap_data(node)
        assert isinstance(await node.expect_error(operation, path, info.token), errors.PermissionDenied)


async def test_wrapping_token_cannot_overwrite_the_wrapped_response(node):
    info = await wrap_data(node)
    assert isinstance(
        await node.expect_error("update", "cubbyhole/response", info.token, response="forged"), errors.PermissionDenied
    )
    assert await expect_bad_request(node, "sys/wrapping/unwrap", token=info.token) == INVALID_TOKEN


async def test_legacy_clients_unwrap_by_reading_the_cubbyhole(node):
    info = await wrap_data(node)
    data = (await node.request("read", "cubbyhole/response", info.token)).data
    assert json.loads(data["response"])["data"] == {"v": "1"}
    assert await expect_bad_request(node, "sys/wrapping/unwrap", token=info.token) == INVALID_TOKEN


@pytest.mark.parametrize("path", ["unwrap", "rewrap", "lookup"])
async def test_ordinary_token_is_rejected_as_a_wrapping_token(node, path):
    token = await create_token(node)
    assert await expect_bad_request(node, f"sys/wrapping/{path}", token=token) == INVALID_TOKEN
    assert await expect_bad_request(node, f"sys/wrapping/{path}") == INVALID_TOKEN
    assert await expect_bad_request(node, f"sys/wrapping/{path}", token="") == (
        "error validating wrapping token: empty token in request body"
    )
    assert await expect_bad_request(node, f"sys/wrapping/{path}", token=5) == (
        "error validating wrapping token: could not decode token in request body"
    )
    await node.request("read", "auth/token/lookup-self", token)


async def test_wrapping_token_expires_after_its_ttl(node):
    info = await wrap_data(node, 2.0)
    node.time += 2
    assert await expect_bad_request(node, "sys/wrapping/unwrap", token=info.token) == INVALID_TOKEN
    assert await expect_bad_request(node, "sys/wrapping/lookup", "", token=info.token) == INVALID_TOKEN


async def test_lookup_returns_creation_details_without_consuming_the_token(node):
    info = await wrap_data(node, 300.0)
    for token in ("", info.token, "root"):
        data = (await node.request("update", "sys/wrapping/lookup", token, token=info.token)).data
        assert (data["creation_path"], data["creation_ttl"]) == ("sys/wrapping/wrap", 300)
        assert data["creation_time"] == info.creation_time
    assert (await node.request("read", "sys/wrapping/lookup", info.token)).data["creation_ttl"] == 300
    await node.request("update", "sys/wrapping/unwrap", token=info.token)


async def test_rewrap_preserves_ttl_path_and_accessor(node):
    info = (await node.request("update", "auth/token/create", policies=["default"], wrap=120.0)).wrap_info
    assert info.wrapped_accessor
    node.time += 60
    new = (await node.request("update", "sys/wrapping/rewrap", token=info.token)).wrap_info
    assert (new.ttl, new.creation_path, new.wrapped_accessor) == (120, "auth/token/create", info.wrapped_accessor)
    assert await expect_bad_request(node, "sys/wrapping/unwrap", token=info.token) == INVALID_TOKEN
    auth = parse_body(await node.request("update", "sys/wrapping/unwrap", token=new.token))["auth"]
    await node.request("read", "auth/token/lookup-self", auth["client_token"])


async def test_wrap_requires_a_wrap_ttl(node):
    assert (
        await expect_bad_request(node, "sys/wrapping/wrap", v="1") == "endpoint requires response wrapping to be used"
    )


# --- JWT form


async def wrap_as_jwt(node, path="auth/token/create", **data):
    request = Request(
        Operation.UPDATE, path, data, id="r", token="root", remote_address="127.0.0.1", wrap_ttl=60.0, wrap_format="jwt"
    )
    return await node.core.dispatcher.handle(request)


def decode_segment(text):
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


async def fetch_public_key(node):
    data = (await node.request("read", "sys/wrapping/pubkey", "")).data
    assert data["jwt_curve"] == "p521"
    x, y = (int(bytes(data[name])) for name in ("jwt_x", "jwt_y"))
    return ec.EllipticCurvePublicNumbers(x, y, ec.SECP521R1()).public_key()


def verify(key, token):
    message, _, signature = token.rpartition(".")
    raw = decode_segment(signature)
    r, s = int.from_bytes(raw[:66], "big"), int.from_bytes(raw[66:], "big")
    key.verify(encode_dss_signature(r, s), message.encode(), ec.ECDSA(hashes.SHA512()))
    return json.loads(decode_segment(message.partition(".")[2]))


async def test_wrapping_jwt_is_signed_and_unwraps_from_body_or_header(node):
    key = await fetch_public_key(node)
    response = await wrap_as_jwt(node, policies=["default"])
    claims = verify(key, response.wrap_info.token)
    assert claims["type"] == "wrapping"
    assert claims["exp"] - claims["iat"] == 60
    assert claims["accessor"] == response.wrap_info.wrapped_accessor
    assert any("redirect address" in warning for warning in response.warnings)
    assert (await node.request("update", "sys/wrapping/lookup", "", token=response.wrap_info.token)).data[
        "creation_ttl"
    ] == 60
    assert parse_body(await node.request("update", "sys/wrapping/unwrap", token=response.wrap_info.token))["auth"]
    second = await wrap_as_jwt(node, policies=["default"])
    assert parse_body(await node.request("update", "sys/wrapping/unwrap", second.wrap_info.token))["auth"]
    assert await expect_bad_request(node, "sys/wrapping/unwrap", token=second.wrap_info.token) == INVALID_TOKEN


@pytest.mark.guarantee(label="G20")
async def test_jwt_with_the_signing_key_from_before_a_rekey_is_rejected(node):
    token = (await wrap_as_jwt(node, policies=["default"])).wrap_info.token
    assert await node.request("update", "sys/wrapping/lookup", token=token)
    send = partial(handle_ceremony_request, node.core.seal_manager, "PUT", is_authorized=True)
    nonce = (await send("sys/rekey/init", {"secret_shares": 1, "secret_threshold": 1}))["nonce"]
    await send("sys/rekey/update", {"key": node.share, "nonce": nonce})
    assert await expect_bad_request(node, "sys/wrapping/unwrap", token=token) == INVALID_TOKEN


async def test_forged_jwt_is_rejected(node):
    token = (await wrap_as_jwt(node, policies=["default"])).wrap_info.token
    head, body, signature = token.split(".")
    plain = json.loads(decode_segment(body))["jti"]
    none = base64.urlsafe_b64encode(b'{"alg":"none"}').rstrip(b"=").decode()
    other = ec.generate_private_key(ec.SECP521R1())
    with pytest.raises(InvalidSignature):
        verify(other.public_key(), token)
    for forged in (
        f"{none}.{body}.{signature}",
        f"{none}.{body}.",
        f"{head}.{body}.{'A' * len(signature)}",
        f"{head}.{body}x.{signature}",
        f"{head}.{body}.{signature[:-4]}",
        "..",
        "a.b.c",
        "é.é.é",
        "A" * 10_000 + "..",
    ):
        assert await expect_bad_request(node, "sys/wrapping/unwrap", token=forged) == INVALID_TOKEN
    assert parse_body(await node.request("update", "sys/wrapping/unwrap", token=plain))["auth"]


async def test_deeply_nested_jwt_is_rejected_as_an_invalid_token(node):
    _, body, signature = (await wrap_as_jwt(node, policies=["default"])).wrap_info.token.split(".")
    deep = base64.urlsafe_b64encode(b"[" * 2700).decode()
    for forged in (f"{deep}.{body[:100]}.{signature}", f"{body[:100]}.{deep}.{signature}"):
        assert len(forged) <= 4096
        assert await expect_bad_request(node, "sys/wrapping/lookup", "", token=forged) == INVALID_TOKEN


async def test_caller_supplied_data_is_never_signed_as_a_jwt(node):
    assert (await wrap_as_jwt(node, "sys/wrapping/wrap", v="1")).wrap_info.token.startswith("hvs.")


async def test_pre_encoded_data_can_be_wrapped(node):
    await node.request("update", "sys/mounts/one", type="kv")
    request = Request(Operation.UPDATE, "one/k", {"v": "1"}, id="r", token="root", body=msgspec.json.encode({"v": "1"}))
    await node.core.dispatcher.handle(request)
    info = (await node.request("read", "one/k", wrap=30.0)).wrap_info
    assert parse_body(await node.request("update", "sys/wrapping/unwrap", token=info.token))["data"] == {"v": "1"}


async def test_wrapping_token_in_the_body_is_unwrapped_rather_than_the_one_in_the_header(node):
    header, body = await wrap_data(node, v="header"), await wrap_data(node, v="body")
    response = await node.request("update", "sys/wrapping/unwrap", header.token, token=body.token)
    assert parse_body(response)["data"] == {"v": "body"}
    assert await expect_bad_request(node, "sys/wrapping/unwrap", token=body.token) == INVALID_TOKEN


async def test_cubbyhole_of_an_ordinary_token_is_not_accepted_as_a_wrapped_response(node):
    token = await create_token(node)
    await node.request("update", "cubbyhole/response", token, response="{}")
    await node.request("update", "cubbyhole/wrapinfo", token, creation_time=1, creation_ttl=1, creation_path="x")
    for path in ("lookup", "unwrap", "rewrap"):
        assert await expect_bad_request(node, f"sys/wrapping/{path}", token=token) == INVALID_TOKEN


async def test_max_wrapping_ttl_denies_a_request_that_is_not_wrapped(node):
    await node.policy("p", 'path "sys/mounts" { capabilities = ["read"] max_wrapping_ttl = 60 }')
    token = await node.token("p")
    assert (await node.request("read", "sys/mounts", token, wrap=60.0)).wrap_info
    for ttl in (0.0, 61.0):
        assert isinstance(await node.expect_error("read", "sys/mounts", token, wrap=ttl), errors.PolicyDenied)


async def test_wrapping_token_is_deleted_after_a_denied_last_use(node):
    tokens = node.core.components.barrier.view("token/id/")
    before = tokens.walk()
    await node.expect_error("read", "sys/mounts", (await wrap_data(node)).token)
    assert tokens.walk() == before


async def test_rewrap_is_rejected_during_a_concurrent_unwrap_of_the_same_token(node):
    """The holder's use is not committed yet, and the response is still stored."""
    info = await wrap_data(node)
    results = await asyncio.gather(
        node.request("update", "sys/wrapping/unwrap", info.token),
        node.request("update", "sys/wrapping/rewrap", token=info.token),
        return_exceptions=True,
    )
    assert parse_body(results[0])["data"] == {"v": "1"}
    assert isinstance(results[1], errors.BadRequest)
