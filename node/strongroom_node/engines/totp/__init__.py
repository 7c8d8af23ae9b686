"""The TOTP engine: generates codes for external accounts, and validates the codes of an application's users."""

from strongroom_node.engines.totp import codes, keys
from strongroom_node.engines.totp.engine import TOTPEngine
from strongroom_node.engines.totp.restore import RESTORE_RULES
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="totp",
    summary="Generates and validates time-based one-time passwords.",
    create=TOTPEngine,
    paths=(*keys.PATHS, *codes.PATHS),
    restore=RESTORE_RULES,
    help="With an imported secret, the engine acts as an authenticator app: a read returns the current "
    "code. With a generated secret, it acts as the provider and validates the codes from a user's "
    "app.",
)
