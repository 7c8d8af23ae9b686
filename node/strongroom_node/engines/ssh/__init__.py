"""The SSH engine: signed user and host certificates, and one-time passwords (OTPs) that hosts verify here."""

from strongroom_node.engines.ssh import ca, otp, roles, sign
from strongroom_node.engines.ssh.engine import SSHEngine
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="ssh",
    summary="Signs SSH keys and makes one-time passwords for SSH.",
    make=SSHEngine,
    paths=(*sign.PATHS, *otp.PATHS, *roles.PATHS, *ca.PATHS),
    secrets=(otp.SECRET,),
    help="A role of type `ca` signs keys of users or hosts with the mount's authority, whose public key servers or "
    "clients are told to trust. A role of type `otp` gives passwords that a helper on the host has checked here.",
)
