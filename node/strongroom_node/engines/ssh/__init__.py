"""The SSH engine: signed user and host certificates, and one-time passwords (OTPs) that hosts verify here."""

from strongroom_node.engines.ssh import ca, issuers, otp, roles, sign
from strongroom_node.engines.ssh.engine import SSHEngine
from strongroom_node.engines.ssh.restore import RESTORE_RULES
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="ssh",
    summary="Signs SSH keys and generates one-time SSH passwords.",
    create=SSHEngine,
    paths=(*sign.PATHS, *otp.PATHS, *roles.PATHS, *ca.PATHS, *issuers.PATHS),
    secrets=(otp.OTP_SECRET_TYPE,),
    restore=RESTORE_RULES,
    help="A role of type `ca` signs user or host keys with one of the mount's CAs, whose public key servers or "
    "clients must trust. A role of type `otp` generates one-time passwords, which a helper on the "
    "host verifies with this engine.",
)
