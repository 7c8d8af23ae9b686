"""A fake auth method whose `login` returns the name, groups and other `Login` fields that a test sends."""

import msgspec

from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.fields import Map
from strongroom_node.sdk.login import Login, Renewal
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.response import Response


class Scripted:
    """Register `type` with a core, mount it as `scripted`, and log in with `Login` fields.

    `renewal` handles renewals.
    """

    def __init__(self):
        self.renewal = None
        login = Path("login", fields={"login": Map()}, update=self._login, unauthenticated=True)
        self.type = EngineType(
            name="scripted", summary="", create=Engine, is_auth=True, paths=(login,), renew_login=self._renew
        )

    async def _login(self, engine, request):
        return Response(login=msgspec.convert({"records": [], **request.fields["login"]}, Login))

    async def _renew(self, engine, request):
        return None if self.renewal is None else Response(login=msgspec.convert(self.renewal, Renewal))


async def mount_scripted(node, path="scripted"):
    """Mount the method at `auth/<path>/`, and return it with its accessor."""
    scripted = Scripted()
    node.core.components.plugins.register(scripted.type)
    await node.request("update", f"sys/auth/{path}", type="scripted")
    return scripted, node.core.components.mounts.get(f"auth/{path}/").accessor


async def log_in(node, path="scripted", **login):
    """Log in, and return the `Auth`."""
    return (await node.request("update", f"auth/{path}/login", "", login=login)).auth
