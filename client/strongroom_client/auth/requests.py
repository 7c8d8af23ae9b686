"""The login request of each auth method, shared by the CLI and the async client. Does no I/O."""

from typing import NamedTuple

from strongroom_client.response import Body, ResponseEnvelope


class LoginRequest(NamedTuple):
    """The path and body of a login."""

    path: str
    body: Body

    def __repr__(self) -> str:
        """Omit the body, which holds credentials."""
        return f"<login at {self.path}>"


def build_login(mount: str, suffix: str = "", /, **fields: str) -> LoginRequest:
    """Build a login at a mount, such as `approle`. Empty fields are left out."""
    path = f"auth/{mount.strip('/')}/login{suffix}"
    return LoginRequest(path, {name: value for name, value in fields.items() if value})


def build_approle_login(mount: str, role_id: str, secret_id: str = "") -> LoginRequest:
    """Build an AppRole login. A role with `bind_secret_id = false` needs no secret ID."""
    return build_login(mount, role_id=role_id, secret_id=secret_id)


def build_cert_login(mount: str, name: str = "") -> LoginRequest:
    """Build a login with the connection's client certificate. Without a name, the server tries every role."""
    return build_login(mount, name=name)


def build_github_login(mount: str, token: str) -> LoginRequest:
    """Build a login with a GitHub personal access token."""
    return build_login(mount, token=token)


def build_jwt_login(mount: str, jwt: str, role: str = "") -> LoginRequest:
    """Build a login with a JWT or a Kubernetes service account token."""
    return build_login(mount, jwt=jwt, role=role)


def build_password_login(mount: str, username: str, password: str, **mfa_fields: str) -> LoginRequest:
    """Build a userpass, LDAP, RADIUS or Okta login."""
    request = build_login(mount, f"/{username}", **mfa_fields)
    return request._replace(body={"password": password, **request.body})


def convert_token_lookup(data: Body) -> ResponseEnvelope:
    """Convert a token's lookup data to the form of a login response."""
    auth: Body = {
        "client_token": data.get("id"),
        "accessor": data.get("accessor") or "",
        "policies": _merge_policies(data),
        "token_policies": data.get("policies"),
        "identity_policies": data.get("identity_policies"),
        "metadata": data.get("meta"),
        "orphan": data.get("orphan") is True,
        "entity_id": data.get("entity_id") or "",
        "lease_duration": data.get("ttl") or 0,
        "renewable": data.get("renewable") is True,
        "mfa_requirement": None,
    }
    return ResponseEnvelope("", "", 0, renewable=False, data=None, warnings=None, auth=auth, wrap_info=None)


def _merge_policies(data: Body) -> list[str]:
    names: set[str] = set()
    for key in ("policies", "identity_policies"):
        value = data.get(key)
        names.update(str(name) for name in (value if isinstance(value, list) else []))
    return sorted(names)
