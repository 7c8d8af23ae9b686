"""Bodies whose decoding is deferred until the caller is authenticated."""

import asyncio

import pytest
from support.harness.edge import decode_body

from strongroom_node.http.deferred_body import DeferredBody, defer_forwarded_body
from strongroom_node.http.fields import decode_short_object
from strongroom_node.http.json_limits import UNAUTHENTICATED_BYTES_MAX
from strongroom_node.http.settings import JSONLimits
from strongroom_node.sdk.errors import BadRequest, RequestTooLarge

FORM = "application/x-www-form-urlencoded"
LARGE = b'{"a":"' + b"x" * UNAUTHENTICATED_BYTES_MAX + b'"}'


@pytest.mark.guarantee(label="G31")
async def test_only_an_authenticated_caller_may_send_a_large_body():
    body = DeferredBody(LARGE, "", JSONLimits())
    assert await body.decode(is_authenticated=True)
    with pytest.raises(RequestTooLarge):
        await body.decode(is_authenticated=False)
    with pytest.raises(BadRequest, match="entries"):
        await DeferredBody(b'{"a":[1,2,3,4]}', "", JSONLimits(9, 9, 2)).decode(is_authenticated=True)


async def test_checking_a_large_body_yields_to_the_event_loop():
    loop_iterations, is_done = 0, False

    async def count():
        nonlocal loop_iterations
        while not is_done:
            loop_iterations += 1
            await asyncio.sleep(0)

    counter_task = asyncio.ensure_future(count())
    await DeferredBody(LARGE * 16, "", JSONLimits()).read_forwarded_fields()
    is_done = True
    await counter_task
    assert loop_iterations > 3


async def test_forwarding_decodes_only_bodies_that_are_not_plain_json_objects():
    """The receiving node decodes a JSON object. This node decodes any other body that has fields."""
    assert await DeferredBody(b'{"a":1}', "", JSONLimits()).read_forwarded_fields() == {}
    assert await DeferredBody(b"a=1", FORM, JSONLimits()).read_forwarded_fields() == {"a": "1"}
    assert await DeferredBody(b" " * 70 + b'{"a":1}', "", JSONLimits()).read_forwarded_fields() == {"a": 1}
    assert await defer_forwarded_body(b'{"a":[1,2]}').decode(is_authenticated=True) == {"a": [1, 2]}
    assert await DeferredBody(b"0\x03", "application/ocsp-request", JSONLimits()).read_forwarded_fields() == {}
    for invalid in (b"[1]", b'{"a":[[1]]}'):
        with pytest.raises(BadRequest):
            await DeferredBody(invalid, "", JSONLimits(depth=2)).read_forwarded_fields()


NUMBERS = b'{"a":[' + b",".join([b"9" * 400] * 500) + b"]}"


@pytest.mark.parametrize(
    "body", [b"{}", b'{"a":[{"b":1.5}]}', b'{"a":"' + b"[{" * 200 + b'"}', b' {"a":1}', b'{"a":', NUMBERS]
)
@pytest.mark.parametrize("limits", [JSONLimits(), JSONLimits(0, 0, 0), JSONLimits(2, 1, 1)])
async def test_fast_path_for_short_objects_matches_the_full_decoder(body, limits):
    """The fast path applies only where the limits cannot be exceeded."""
    decoded = decode_short_object(body, limits)
    if decoded is not None:
        assert decoded == decode_body(body, "", limits)
