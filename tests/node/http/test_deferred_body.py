"""Bodies that are decoded when it is known who has sent them."""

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


async def test_only_who_is_known_may_send_much():
    body = DeferredBody(LARGE, "", JSONLimits())
    assert await body.read(is_known=True)
    with pytest.raises(RequestTooLarge):
        await body.read(is_known=False)
    with pytest.raises(BadRequest, match="entries"):
        await DeferredBody(b'{"a":[1,2,3,4]}', "", JSONLimits(9, 9, 2)).read(is_known=True)


async def test_others_have_their_turn_while_a_large_body_is_looked_at():
    turns, ends = 0, False

    async def count():
        nonlocal turns
        while not ends:
            turns += 1
            await asyncio.sleep(0)

    counting = asyncio.ensure_future(count())
    await DeferredBody(LARGE * 16, "", JSONLimits()).pass_on()
    ends = True
    await counting
    assert turns > 3


async def test_what_goes_to_another_node():
    """An object is read there; whatever else gives fields is read here."""
    assert await DeferredBody(b'{"a":1}', "", JSONLimits()).pass_on() == {}
    assert await DeferredBody(b"a=1", FORM, JSONLimits()).pass_on() == {"a": "1"}
    assert await DeferredBody(b" " * 70 + b'{"a":1}', "", JSONLimits()).pass_on() == {"a": 1}
    assert await defer_forwarded_body(b'{"a":[1,2]}').read(is_known=True) == {"a": [1, 2]}
    assert await DeferredBody(b"0\x03", "application/ocsp-request", JSONLimits()).pass_on() == {}
    for wrong in (b"[1]", b'{"a":[[1]]}'):
        with pytest.raises(BadRequest):
            await DeferredBody(wrong, "", JSONLimits(depth=2)).pass_on()


NUMBERS = b'{"a":[' + b",".join([b"9" * 400] * 500) + b"]}"


@pytest.mark.parametrize(
    "body", [b"{}", b'{"a":[{"b":1.5}]}', b'{"a":"' + b"[{" * 200 + b'"}', b' {"a":1}', b'{"a":', NUMBERS]
)
@pytest.mark.parametrize("limits", [JSONLimits(), JSONLimits(0, 0, 0), JSONLimits(2, 1, 1)])
async def test_short_objects_mean_what_others_do(body, limits):
    """The short way is taken only where the bounds cannot be passed."""
    quick = decode_short_object(body, limits)
    if quick is not None:
        assert quick == decode_body(body, "", limits)
