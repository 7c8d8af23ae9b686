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
async def test_unsupported_method_is_rejected_without_messages(unsealed, method, path):
    with pytest.raises(UnsupportedOperation) as raised:
        await unsealed.request(method, path)
    assert raised.value.messages == ()


async def test_update_requires_a_key_with_any_method(unsealed):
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
async def test_arbitrary_body_gives_a_response_or_a_request_error(unsealed, data):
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
async def test_unauthenticated_cancel_does_not_end_a_concurrently_started_ceremony(unsealed, path, body):
    """Both requests are submitted before either one runs."""
    _, error = await asyncio.gather(
        endpoints.handle_ceremony_request(unsealed.seal_manager, "PUT", f"sys/{path}", body, is_entitled=True),
        endpoints.handle_ceremony_request(unsealed.seal_manager, "DELETE", f"sys/{path}"),
        return_exceptions=True,
    )
    assert isinstance(error, PermissionDenied)
    assert (await unsealed.request("GET", path))["started"] is True
