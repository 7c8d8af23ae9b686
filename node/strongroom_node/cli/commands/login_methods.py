"""The auth methods: how each turns credentials into a login request, and its help."""

from collections.abc import Callable
from typing import Final, NamedTuple

from strongroom_client.errors import APIError
from strongroom_client.response import Body, ResponseEnvelope
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands.credentials import Credentials, LoginFailed


class Method(NamedTuple):
    """An auth method's login function and help text."""

    authenticate: Callable[[SyncClient, Credentials], ResponseEnvelope | None]
    help: str


PASSWORD: Final = "Password (will be hidden): "


def _log_in_with_token(client: SyncClient, credentials: Credentials) -> ResponseEnvelope | None:
    token = credentials.secret("token", "Token (will be hidden): ").strip()
    if not token:
        raise LoginFailed("missing token")
    if credentials.values.get("lookup", "true") in {"false", "0", "f"}:
        return token_secret({"id": token})
    try:
        reply = client.with_token(token).call("GET", "auth/token/lookup-self")
    except APIError as error:
        raise LoginFailed(f"error looking up token: {error}") from error
    return token_secret({**reply.data(), "id": token})


def token_secret(data: Body) -> ResponseEnvelope:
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
    return ResponseEnvelope("", "", 0, False, None, None, auth, None)


def _merge_policies(data: Body) -> list[str]:
    names: set[str] = set()
    for key in ("policies", "identity_policies"):
        value = data.get(key)
        names.update(str(name) for name in (value if isinstance(value, list) else []))
    return sorted(names)


def _log_in_with_password(client: SyncClient, credentials: Credentials) -> ResponseEnvelope | None:
    username = credentials.need("username").lower() if credentials.path == "userpass" else credentials.need("username")
    body = {"password": credentials.secret("password", PASSWORD)}
    passcode = credentials.values.get("passcode") or credentials.values.get("totp")
    if passcode:
        body["passcode"] = passcode
    for name in ("method", "provider"):
        if credentials.values.get(name):
            body[name] = credentials.values[name]
    return client.call("PUT", f"auth/{credentials.path}/login/{username}", body).envelope()


def _log_in_with_ldap(client: SyncClient, credentials: Credentials) -> ResponseEnvelope | None:
    named = credentials.values.get("username") or credentials.environment.get("LOGNAME") or ""
    named = named or credentials.environment.get("USER", "")
    return _log_in_with_password(client, credentials._replace(values={**credentials.values, "username": named}))


def _log_in_with_github(client: SyncClient, credentials: Credentials) -> ResponseEnvelope | None:
    found = credentials.values.get("token") or credentials.environment.get("VAULT_AUTH_GITHUB_TOKEN", "")
    given = credentials._replace(values={**credentials.values, "token": found})
    token = given.secret("token", "GitHub Personal Access Token (will be hidden): ")
    return client.call("PUT", f"auth/{credentials.path}/login", {"token": token}).envelope()


def _log_in_with_cert(client: SyncClient, credentials: Credentials) -> ResponseEnvelope | None:
    body = {"name": credentials.values["name"]} if credentials.values.get("name") else {}
    return client.call("PUT", f"auth/{credentials.path}/login", body).envelope()


def _log_in_with_approle(client: SyncClient, credentials: Credentials) -> ResponseEnvelope | None:
    body = {"role_id": credentials.need("role_id")}
    if credentials.values.get("secret_id"):
        body["secret_id"] = credentials.values["secret_id"]
    return client.call("PUT", f"auth/{credentials.path}/login", body).envelope()


def _log_in_with_jwt(client: SyncClient, credentials: Credentials) -> ResponseEnvelope | None:
    body = {"jwt": credentials.secret("jwt", "JWT (will be hidden): ")}
    if credentials.values.get("role"):
        body["role"] = credentials.values["role"]
    return client.call("PUT", f"auth/{credentials.path}/login", body).envelope()


def _log_in_with_aws(client: SyncClient, credentials: Credentials) -> ResponseEnvelope | None:
    from strongroom_node.cli.commands.login_aws import authenticate  # only this method needs request signing

    return authenticate(client, credentials)


def _log_in_with_oidc(client: SyncClient, credentials: Credentials) -> ResponseEnvelope | None:
    from strongroom_node.cli.commands.login_oidc import authenticate  # only this method needs a listener

    return authenticate(client, credentials)


_PASSWORD_HELP: Final = """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with a user name and a password, which is asked for unless given.

      $ {program} login -method={type} username=ann

Configuration:

  password=<string>
      The password.

  username=<string>
      The user's name."""
METHODS: Final[dict[str, Method]] = {
    "token": Method(
        _log_in_with_token,
        """Usage: {program} login TOKEN [CONFIG K=V...]

  Logs in with a token that is already there.

      $ {program} login
      Token (will be hidden):

Configuration:

  token=<string>
      The token.

  lookup=<bool>
      Whether to ask the server about the token first; true unless given.""",
    ),
    "userpass": Method(_log_in_with_password, _PASSWORD_HELP),
    "ldap": Method(_log_in_with_ldap, _PASSWORD_HELP),
    "radius": Method(_log_in_with_password, _PASSWORD_HELP),
    "okta": Method(_log_in_with_password, _PASSWORD_HELP),
    "github": Method(
        _log_in_with_github,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with a personal access token; the VAULT_AUTH_GITHUB_TOKEN environment
  variable can hold it.

Configuration:

  token=<string>
      The personal access token.""",
    ),
    "aws": Method(
        _log_in_with_aws,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in as an AWS IAM principal. Its keys never leave this machine: they sign a
  question to AWS, which the server asks.

      $ {program} login -method={type} role=dev

Configuration:

  aws_access_key_id=<string>, aws_secret_access_key=<string>, aws_security_token=<string>
      The principal's keys; unless given, those of the environment, of AWS' files
      or of the instance.

  header_value=<string>
      The server's name, if it asks for X-Vault-AWS-IAM-Server-ID.

  region=<string>
      The region of STS to sign for; us-east-1 unless given.

  role=<string>
      The role to use; the one that has the principal's name unless given.""",
    ),
    "cert": Method(
        _log_in_with_cert,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with the TLS client certificate of -client-cert and -client-key.

Configuration:

  name=<string>
      The certificate role to try; every role unless given.""",
    ),
    "approle": Method(
        _log_in_with_approle,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs a machine in with a role.

Configuration:

  role_id=<string>
      The role's identifier.

  secret_id=<string>
      The role's secret, if it needs one.""",
    ),
    "jwt": Method(
        _log_in_with_jwt,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with a signed token of another system.

Configuration:

  jwt=<string>
      The signed token.

  role=<string>
      The role to use.""",
    ),
    "oidc": Method(
        _log_in_with_oidc,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in at an OpenID provider, in a browser that comes back to this machine,
  where the command listens meanwhile.

      $ {program} login -method={type} role=people

Configuration:

  role=<string>
      The role to use; the mount's default unless given.

  port=<int>
      Where to listen; 8250 unless given.

  listenaddress=<string>
      The address to listen at; localhost unless given.

  callbackhost=<string>, callbackport=<int>, callbackmethod=<http|https>
      Where the browser finds this machine, if not at localhost and port.

  skip_browser=<bool>
      Show the address, and open no browser.""",
    ),
    "kubernetes": Method(
        _log_in_with_jwt,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with a service account's token.

Configuration:

  jwt=<string>
      The service account's token.

  role=<string>
      The role to use.""",
    ),
}
