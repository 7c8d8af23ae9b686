"""Ceremony endpoints: methods, bodies, and errors that are safe to return."""

import asyncio

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from strongroom_node.core.ceremonies import endpoints
from strongroom_node.core.ceremonies.bodies import ShareBody, parse_body
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, RequestError, UnsupportedOperation


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("DELETE", "init"),
        ("GET", "unseal"),
        ("DELETE", "unseal"),
        ("PUT", "seal-status"),
        ("LIST", "rekey/init"),
        ("PATCH", "rekey/verify"),
        ("LIST", "generate-root/attempt"),
    ],
)
async def test_unsupported_http_method_is_rejected_with_an_empty_error_list(unsealed, method, path):
    with pytest.raises(UnsupportedOperation) as raised:
        await unsealed.request(method, path)
    assert raised.value.messages == ()


async def test_rekey_and_generate_root_updates_require_a_key_share_with_any_http_method(unsealed):
    for path in ("rekey/update", "generate-root/update"):
        for method in ("GET", "DELETE", "POST"):
            with pytest.raises(BadRequest, match="'key' must be specified in request body as JSON"):
                await unsealed.request(method, path)


def test_body_fields_are_case_insensitive_and_null_is_empty_as_in_go():
    body = parse_body(ShareBody, {"Key": "abc", "NONCE": None, "unknown": [1]})
    assert (body.key, body.nonce) == ("abc", "")
    assert "abc" not in repr(body)


def test_invalid_body_is_rejected_without_quoting_it():
    with pytest.raises(BadRequest) as raised:
        parse_body(ShareBody, {"key": ["secret-share"]})
    assert "secret-share" not in str(raised.value)
    assert raised.value.__cause__ is None


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(max_size=40),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=10), inner, max_size=3),
    max_leaves=6,
)
NAMES = st.sampled_from(
    [
        "secret_shares",
        "secret_threshold",
        "recovery_shares",
        "pgp_keys",
        "backup",
        "require_verification",
        "key",
        "nonce",
        "reset",
        "migrate",
        "otp",
        "pgp_key",
    ]
)


@pytest.mark.integration
@settings(max_examples=60, suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow])
@given(data=st.data())
async def test_arbitrary_body_raises_only_request_errors(unsealed, data):
    path = data.draw(st.sampled_from(sorted(endpoints.PATHS)))
    method = data.draw(st.sampled_from(["GET", "POST", "PUT", "DELETE"]))
    body = data.draw(JSON | st.dictionaries(NAMES, JSON | st.integers(0, 300), max_size=5))
    try:
        result = await endpoints.handle_ceremony_request(unsealed.seal_manager, method, path, body)
    except RequestError:
        result = None
    assert result is None or isinstance(result, dict)
    assert not unsealed.seal_manager.is_sealed


@pytest.mark.parametrize(
    ("path", "body"), [("generate-root/attempt", {}), ("rekey/init", {"secret_shares": 1, "secret_threshold": 1})]
)
async def test_unauthenticated_cancel_does_not_cancel_a_concurrently_started_ceremony(unsealed, path, body):
    """Both requests are submitted before either one runs."""
    _, error = await asyncio.gather(
        endpoints.handle_ceremony_request(unsealed.seal_manager, "PUT", f"sys/{path}", body, is_authorized=True),
        endpoints.handle_ceremony_request(unsealed.seal_manager, "DELETE", f"sys/{path}"),
        return_exceptions=True,
    )
    assert isinstance(error, PermissionDenied)
    assert (await unsealed.request("GET", path))["started"] is True


@pytest.mark.parametrize(
    ("path", "body"), [("generate-root/attempt", {}), ("rekey/init", {"secret_shares": 1, "secret_threshold": 1})]
)
@pytest.mark.parametrize("first_has_token", [False, True])
@pytest.mark.parametrize("second_has_token", [False, True])
async def test_ceremony_in_progress_is_replaced_only_if_it_is_unauthenticated_and_the_new_request_has_a_token(
    unsealed, path, body, first_has_token, second_has_token
):
    """Both requests are submitted before either one runs, so the check under the lock decides."""
    first, second = await asyncio.gather(
        *(
            endpoints.handle_ceremony_request(
                unsealed.seal_manager, "PUT", f"sys/{path}", body, is_authorized=has_token
            )
            for has_token in (first_has_token, second_has_token)
        ),
        return_exceptions=True,
    )
    winner = second if second_has_token and not first_has_token else first
    assert isinstance(second, BadRequest) == (winner is first)
    assert (await unsealed.request("GET", path))["nonce"] == winner["nonce"]


@pytest.mark.parametrize("has_token", [False, True])
async def test_verification_of_an_authenticated_rekey_cannot_be_restarted_without_a_token(unsealed, has_token):
    body = {"secret_shares": 2, "secret_threshold": 2, "require_verification": True}
    started = await endpoints.handle_ceremony_request(
        unsealed.seal_manager, "PUT", "sys/rekey/init", body, is_authorized=has_token
    )
    for key in unsealed.keys[:3]:
        response = await unsealed.request("PUT", "rekey/update", {"key": key, "nonce": started["nonce"]})
    nonce = response["verification_nonce"]
    await unsealed.request("PUT", "rekey/verify", {"key": unsealed.keys[0], "nonce": nonce})
    with pytest.raises(BadRequest, match="incorrect key shares"):
        await unsealed.request("PUT", "rekey/verify", {"key": unsealed.keys[1], "nonce": nonce})
    (restarted,) = await asyncio.gather(unsealed.request("DELETE", "rekey/verify"), return_exceptions=True)
    assert isinstance(restarted, PermissionDenied) == has_token
    assert ((await unsealed.request("GET", "rekey/verify"))["nonce"] == nonce) == has_token
