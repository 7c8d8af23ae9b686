"""hvac configures the radius auth method and logs in users of a real RADIUS server."""

from collections.abc import Callable

import hvac
import hvac.exceptions as errors
import pytest
from support.servers.freeradius import RADIUSServer


def test_hvac_configures_radius_auth_and_logs_in(
    root: hvac.Client, open_client: Callable[..., hvac.Client], unique: Callable[[str], str], freeradius: RADIUSServer
) -> None:
    mount, radius = unique("radius"), root.auth.radius
    root.sys.enable_auth_method("radius", path=mount)
    where = {"host": "127.0.0.1", "port": freeradius.port, "secret": freeradius.secret}
    radius.configure(**where, unregistered_user_policies=["guest"], mount_point=mount)
    assert radius.read_configuration(mount_point=mount)["data"]["unregistered_user_policies"] == ["guest"]
    client = open_client(None)
    assert client.auth.radius.login("ann", "ann-pw", mount_point=mount)["auth"]["policies"] == ["default", "guest"]
    assert client.auth.token.renew_self()["auth"]["renewable"] is True
    radius.register_user("ann", policies=["dev"], mount_point=mount)
    assert radius.list_users(mount_point=mount)["data"]["keys"] == ["ann"]
    assert radius.read_user("ann", mount_point=mount)["data"] == {"policies": ["dev"]}
    assert client.auth.radius.login("ann", "ann-pw", mount_point=mount)["auth"]["policies"] == ["default", "dev"]
    with pytest.raises(errors.InvalidRequest, match="access denied by the authentication server"):
        client.auth.radius.login("ann", "wrong", mount_point=mount)
    radius.delete_user("ann", mount_point=mount)
    root.sys.disable_auth_method(mount)
