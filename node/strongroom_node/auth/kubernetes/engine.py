"""One kubernetes mount, and what it keeps."""

from typing import Final

import msgspec

from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.token_fields import TokenParams

UID: Final = "serviceaccount_uid"
NAME: Final = "serviceaccount_name"


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How to reach the cluster. `reviewer` is the bearer token for its API; "" for the pod's own, or the caller's."""

    host: str
    ca_cert: str = ""
    reviewer: str = ""
    pem_keys: tuple[str, ...] = ()
    issuer: str = ""
    checks_issuer: bool = False
    is_local_allowed: bool = True
    uses_annotations: bool = False

    def __repr__(self) -> str:
        """Without the reviewer's token."""
        return f"<Config of {self.host}>"


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Which service accounts may log in, and with what. Names and namespaces may hold `*`."""

    names: tuple[str, ...] = ()
    namespaces: tuple[str, ...] = ()
    namespace_selector: str = ""
    audience: str = ""
    alias_source: str = UID
    token: TokenParams = TokenParams()


CONFIG: Final = Records("config", Config)
ROLES: Final = Records("role/", Role)


class KubernetesEngine(Engine):
    """A kubernetes mount: its configuration, and roles at `role/<name>`."""

    def config(self) -> Config | None:
        """How to reach the cluster, once somebody said."""
        return CONFIG.get(self.view)

    def role(self, name: str) -> Role | None:
        """A role, whatever the case of its name."""
        return ROLES.get(self.view, name.lower())
