"""Generation and validation of TOTP codes."""

import msgspec

from strongroom_node.engines.totp.engine import KEYS, StoredTOTPKey, TOTPEngine
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.parsing.durations import format_duration
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response


async def generate_code(engine: TOTPEngine, request: Request) -> Response | None:
    """Return the current code and its expiry."""
    totp = _require_key(engine.get_key(request.fields["name"]), request).totp
    now = engine.system.now()
    time_step = totp.counter(now)
    return Response(
        data={
            "code": totp.code(time_step),
            "generated": int(now),
            "expire_time": (time_step + 1) * totp.period,
            "period": format_duration(totp.period),
        }
    )


async def validate_code(engine: TOTPEngine, request: Request) -> Response | None:
    """Validate a code. An accepted code cannot be used again."""
    name, code = request.fields["name"], str(request.get("code", "")).strip()
    if not code:
        raise BadRequest("the code value is required")
    now = engine.system.now()
    with engine.view.transaction() as tx:
        key = _require_key(KEYS.get(tx, name), request)
        if len(code) != key.totp.digits:
            raise BadRequest(f"invalid number of digits for the code: expected {key.totp.digits}")
        matching_time_steps = key.totp.find_periods(code, now)
        if matching_time_steps.intersection(key.used_time_steps):
            raise BadRequest("code already used; wait until the next time period")
        if matching_time_steps:
            oldest_time_step = key.totp.counter(now) - key.totp.skew
            used = sorted(matching_time_steps.union(step for step in key.used_time_steps if step >= oldest_time_step))
            KEYS.put(tx, name, key, msgspec.structs.replace(key, used_time_steps=tuple(used)))
    await tx.commit()
    return Response(data={"valid": bool(matching_time_steps)})


def _require_key(key: StoredTOTPKey | None, request: Request) -> StoredTOTPKey:
    if key is None:
        raise BadRequest(f"unknown key: {request.fields['name']}")
    return key


PATHS = (
    Path(
        "code/{name}",
        fields={
            "name": Text("Name of the key.", values_from="keys"),
            "code": Text("The code to validate.", secret=True),
        },
        read=generate_code,
        update=validate_code,
        response_fields={"code": Text("The current code.", secret=True)},
        read_exposure=Exposure.TRANSIENT,
        write_exposure=Exposure.NOTHING,
        help="Read the current code, or validate a code.",
        title="Codes",
        button="Validate",
    ),
)
