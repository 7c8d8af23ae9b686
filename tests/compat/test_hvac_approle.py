"""Programs that log in with hvac's approle, unmodified, against a real server process."""

from collections.abc import Callable, Iterator

import hvac
import hvac.exceptions as errors
import pytest

Open = Callable[..., hvac.Client]
Unique = Callable[[str], str]


@pytest.fixture
def approle(root: hvac.Client, unique: Unique) -> Iterator[str]:
    mount = unique("approle")
    root.sys.enable_auth_method("approle", path=mount)
    yield mount
    root.sys.disable_auth_method(mount)


def test_approle_login_succeeds(root: hvac.Client, open_client: Open, approle: str) -> None:
    roles = root.auth.approle
    roles.create_or_update_approle("web", token_policies=["default"], token_ttl="20m", mount_point=approle)
    assert roles.list_roles(mount_point=approle)["data"]["keys"] == ["web"]
    role_id = roles.read_role_id("web", mount_point=approle)["data"]["role_id"]
    secret = roles.generate_secret_id("web", metadata={"host": "h1"}, mount_point=approle)["data"]
    client = open_client(None)
    auth = client.auth.approle.login(role_id, secret["secret_id"], mount_point=approle)["auth"]
    assert auth["metadata"] == {"role_name": "web", "host": "h1"}
    assert client.auth.token.renew_self()["auth"]["lease_duration"] == 1200
    seen = roles.read_secret_id("web", secret["secret_id"], mount_point=approle)["data"]
    assert seen["secret_id_accessor"] == secret["secret_id_accessor"]
    roles.destroy_secret_id_accessor("web", secret["secret_id_accessor"], mount_point=approle)
    with pytest.raises(errors.InvalidRequest, match="invalid role or secret ID"):
        client.auth.approle.login(role_id, secret["secret_id"], mount_point=approle)


def test_a_wrapped_secret_id_is_unwrapped_once(root: hvac.Client, open_client: Open, approle: str) -> None:
    """A wrapping token that is already used reveals that the secret ID was intercepted."""
    root.auth.approle.create_or_update_approle("web", mount_point=approle)
    wrapped = root.auth.approle.generate_secret_id("web", mount_point=approle, wrap_ttl="1m")["wrap_info"]
    thief, program = open_client(wrapped["token"]), open_client(wrapped["token"])
    stolen = thief.sys.unwrap()["data"]
    assert stolen["secret_id_accessor"] == wrapped["wrapped_accessor"]
    with pytest.raises(errors.InvalidRequest, match="wrapping token is not valid or does not exist"):
        program.sys.unwrap()


def test_forwarding_headers_do_not_bypass_bound_cidrs(root: hvac.Client, open_client: Open, approle: str) -> None:
    roles = root.auth.approle
    roles.create_or_update_approle("far", secret_id_bound_cidrs=["192.0.2.0/24"], mount_point=approle)
    roles.update_role_id("far", f"{approle}-far", mount_point=approle)
    secret_id = roles.generate_secret_id("far", mount_point=approle)["data"]["secret_id"]
    client = open_client(None)
    for header in ("X-Forwarded-For", "X-Real-IP", "Forwarded", "True-Client-IP"):
        value = "for=192.0.2.1" if header == "Forwarded" else "192.0.2.1"
        client.session.headers[header] = value
        with pytest.raises(errors.InvalidRequest, match="unauthorized by CIDR"):
            client.auth.approle.login(f"{approle}-far", secret_id, mount_point=approle)
