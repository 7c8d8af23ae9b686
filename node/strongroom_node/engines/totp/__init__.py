"""The TOTP engine: generates codes for external accounts, and validates the codes of an application's users."""

from strongroom_node.engines.totp import codes, keys
from strongroom_node.engines.totp.engine import TOTPEngine
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="totp",
    summary="Makes and checks time-based one-time passwords.",
    make=TOTPEngine,
    paths=(*keys.PATHS, *codes.PATHS),
    help="With a secret that was made elsewhere the engine stands in for an authenticator app: reading gives the code. "
    "With one that it made itself it is the other side, which checks what a user's app shows.",
)
