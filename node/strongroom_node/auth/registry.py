"""The built-in auth methods. Each module is imported when the method is first enabled."""

from dataclasses import replace
from importlib import import_module
from typing import Final

from strongroom_node.sdk.engine import EngineType

BUILTIN: Final[dict[str, str]] = {
    "approle": "strongroom_node.auth.approle",
    "aws": "strongroom_node.auth.aws",
    "azure": "strongroom_node.auth.azure",
    "cert": "strongroom_node.auth.cert",
    "gcp": "strongroom_node.auth.gcp",
    "github": "strongroom_node.auth.github",
    "jwt": "strongroom_node.auth.jwt",
    "kubernetes": "strongroom_node.auth.kubernetes",
    "ldap": "strongroom_node.auth.ldap",
    "oidc": "strongroom_node.auth.jwt",
    "okta": "strongroom_node.auth.okta",
    "radius": "strongroom_node.auth.radius",
    "userpass": "strongroom_node.auth.userpass",
}


def load_auth_method(name: str) -> EngineType:
    """Return the auth method with this name. Raise KeyError if it is not in `BUILTIN`."""
    engine: EngineType = import_module(BUILTIN[name]).ENGINE
    return engine if engine.name == name else replace(engine, name=name)
