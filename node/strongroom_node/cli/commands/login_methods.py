"""The auth methods that `login` supports, each with its login function and help text."""

import time
from collections.abc import Callable
from typing import Final, NamedTuple

from strongroom_client.auth import requests
from strongroom_client.auth.aws_login import build_aws_login, find_aws_keys
from strongroom_client.auth.azure_login import RESOURCE_DEFAULT, RESOURCE_FIELDS, AzureTokenSource, build_azure_login
from strongroom_client.auth.gcp_login import GCPLoginSettings, fetch_gcp_jwt
from strongroom_client.auth.requests import LoginRequest, convert_token_lookup
from strongroom_client.common.aws_signature import AWSKeys
from strongroom_client.common.durations import SECOND, parse_duration
from strongroom_client.errors import APIError, CredentialsUnavailable, SettingsInvalid
from strongroom_client.response import ResponseEnvelope
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands import login_okta
from strongroom_node.cli.commands.credentials import LoginCredentials, LoginFailed


class LoginMethod(NamedTuple):
    """An auth method's login function and help text."""

    authenticate: Callable[[SyncClient, LoginCredentials], ResponseEnvelope | None]
    help: str


PASSWORD_PROMPT: Final = "Password (will be hidden): "


def _send_login(client: SyncClient, request: LoginRequest) -> ResponseEnvelope | None:
    return client.call("PUT", request.path, request.body).envelope()


def _log_in_with_token(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    token = credentials.get_or_prompt("token", "Token (will be hidden): ").strip()
    if not token:
        raise LoginFailed("missing token")
    if credentials.values.get("lookup", "true") in {"false", "0", "f"}:
        return convert_token_lookup({"id": token})
    try:
        response = client.with_token(token).call("GET", "auth/token/lookup-self")
    except APIError as error:
        raise LoginFailed(f"error looking up token: {error}") from error
    return convert_token_lookup({**response.data(), "id": token})


def _log_in_with_password(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    username = (
        credentials.require("username").lower() if credentials.path == "userpass" else credentials.require("username")
    )
    values = credentials.values
    request = requests.build_password_login(
        credentials.path,
        username,
        credentials.get_or_prompt("password", PASSWORD_PROMPT),
        passcode=values.get("passcode") or values.get("totp", ""),
        method=values.get("method", ""),
        provider=values.get("provider", ""),
    )
    return _send_login(client, request)


def _log_in_with_ldap(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    default_username = credentials.values.get("username") or credentials.environment.get("LOGNAME") or ""
    default_username = default_username or credentials.environment.get("USER", "")
    return _log_in_with_password(
        client, credentials._replace(values={**credentials.values, "username": default_username})
    )


def _log_in_with_github(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    github_token = credentials.values.get("token") or credentials.environment.get("VAULT_AUTH_GITHUB_TOKEN", "")
    token_credentials = credentials._replace(values={**credentials.values, "token": github_token})
    token = token_credentials.get_or_prompt("token", "GitHub Personal Access Token (will be hidden): ")
    return _send_login(client, requests.build_github_login(credentials.path, token))


def _log_in_with_cert(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    return _send_login(client, requests.build_cert_login(credentials.path, credentials.values.get("name", "")))


def _log_in_with_approle(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    role_id = credentials.require("role_id")
    secret_id = credentials.values.get("secret_id", "")
    return _send_login(client, requests.build_approle_login(credentials.path, role_id, secret_id))


def _log_in_with_jwt(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    jwt = credentials.get_or_prompt("jwt", "JWT (will be hidden): ")
    return _send_login(client, requests.build_jwt_login(credentials.path, jwt, credentials.values.get("role", "")))


def _log_in_with_aws(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    values = credentials.values
    if values.get("aws_access_key_id") and values.get("aws_secret_access_key"):
        keys = AWSKeys(
            values["aws_access_key_id"], values["aws_secret_access_key"], values.get("aws_security_token", "")
        )
    else:
        try:
            keys = find_aws_keys(credentials.environment)
        except CredentialsUnavailable as error:
            raise LoginFailed(str(error)) from error
    options = {name: values.get(name, "") for name in ("role", "region", "header_value")}
    return _send_login(client, build_aws_login(credentials.path, keys, time.time(), **options))


def _log_in_with_azure(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    values = credentials.values
    role = credentials.require("role")
    fields = {name: values.get(name, "") for name in RESOURCE_FIELDS}
    if values.get("jwt"):
        return _send_login(client, requests.build_login(credentials.path, role=role, jwt=values["jwt"], **fields))
    client_id = values.get("client_id", "")
    object_id = values.get("object_id", "")
    if client_id and object_id:
        raise LoginFailed("only one of 'object_id' or 'client_id' may be provided")
    resource = values.get("resource") or RESOURCE_DEFAULT
    source = AzureTokenSource(resource, client_id, object_id, from_environment=not object_id)
    try:
        request = build_azure_login(credentials.path, role, source, credentials.environment, fields)
    except CredentialsUnavailable as error:
        raise LoginFailed(str(error)) from error
    return _send_login(client, request)


def _log_in_with_gcp(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    values = credentials.values
    role = credentials.require("role")
    try:
        jwt_ttl_seconds = parse_duration(values.get("jwt_exp") or "15m") / SECOND
    except ValueError:
        raise LoginFailed("jwt_exp must be a duration, such as 15m") from None
    settings = GCPLoginSettings(
        role, "", values.get("service_account", ""), values.get("credentials", ""), jwt_ttl_seconds
    )
    try:
        settings.validate()
        jwt = values.get("jwt") or fetch_gcp_jwt(settings, time.time())
    except (CredentialsUnavailable, SettingsInvalid) as error:
        raise LoginFailed(str(error)) from error
    return _send_login(client, requests.build_jwt_login(credentials.path, jwt, role))


def _log_in_with_oidc(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    from strongroom_node.cli.commands.login_oidc import authenticate  # only this method needs a listener

    return authenticate(client, credentials)


_PASSWORD_HELP: Final = """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with a user name and a password, which is prompted for if omitted.

      $ {program} login -method={type} username=ann

Configuration:

  password=<string>
      The password.

  username=<string>
      The user's name."""
METHODS: Final[dict[str, LoginMethod]] = {
    "token": LoginMethod(
        _log_in_with_token,
        """Usage: {program} login TOKEN [CONFIG K=V...]

  Logs in with an existing token.

      $ {program} login
      Token (will be hidden):

Configuration:

  token=<string>
      The token.

  lookup=<bool>
      Whether to look up the token first. The default is true.""",
    ),
    "userpass": LoginMethod(_log_in_with_password, _PASSWORD_HELP),
    "ldap": LoginMethod(_log_in_with_ldap, _PASSWORD_HELP),
    "radius": LoginMethod(_log_in_with_password, _PASSWORD_HELP),
    "okta": LoginMethod(login_okta.authenticate, login_okta.HELP),
    "github": LoginMethod(
        _log_in_with_github,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with a personal access token; the VAULT_AUTH_GITHUB_TOKEN environment
  variable can hold it.

Configuration:

  token=<string>
      The personal access token.""",
    ),
    "aws": LoginMethod(
        _log_in_with_aws,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in as an AWS IAM principal. Its keys never leave this machine: they sign a
  request that the server sends to AWS.

      $ {program} login -method={type} role=dev

Configuration:

  aws_access_key_id=<string>, aws_secret_access_key=<string>, aws_security_token=<string>
      The principal's keys; by default, read from the environment, the shared
      credentials files or the instance metadata.

  header_value=<string>
      The value of the X-Vault-AWS-IAM-Server-ID header, if the server requires it.

  region=<string>
      The STS region to sign the request for; us-east-1 by default.

  role=<string>
      The role to use; by default, the one with the principal's name.""",
    ),
    "azure": LoginMethod(
        _log_in_with_azure,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with the managed identity of this virtual machine, or with the
  identity that the AZURE_* environment variables select.

      $ {program} login -method={type} role=web

Configuration:

  role=<string>
      The role to use.

  resource=<string>
      The audience that the mount requires; https://management.azure.com/ by
      default.

  client_id=<string>, object_id=<string>
      The user-assigned identity to use.

  jwt=<string>
      An access token, instead of requesting one.

  subscription_id=<string>, resource_group_name=<string>, vm_name=<string>,
  vmss_name=<string>, resource_id=<string>
      The Azure resource that the identity belongs to. If neither these nor jwt
      are set, the default is this virtual machine.""",
    ),
    "gcp": LoginMethod(
        _log_in_with_gcp,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in as a GCP service account, for which Google signs a JWT. Without an
  account, credentials or GOOGLE_APPLICATION_CREDENTIALS, it logs in as this
  Compute Engine instance.

      $ {program} login -method={type} role=deploy credentials=@key.json

Configuration:

  role=<string>
      The role to use.

  credentials=<string>
      A service account's JSON key; Application Default Credentials by default.

  service_account=<string>
      The account to log in as; by default, the credentials' own account. The
      credentials need iam.serviceAccounts.signJwt on the account.

  jwt_exp=<duration>
      The lifetime of the JWT; 15m by default.

  jwt=<string>
      A signed JWT to send instead.""",
    ),
    "cert": LoginMethod(
        _log_in_with_cert,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with the TLS client certificate of -client-cert and -client-key.

Configuration:

  name=<string>
      The certificate role to try; every role by default.""",
    ),
    "approle": LoginMethod(
        _log_in_with_approle,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with an AppRole role ID and secret ID.

Configuration:

  role_id=<string>
      The role ID.

  secret_id=<string>
      The secret ID, if the role requires one.""",
    ),
    "jwt": LoginMethod(
        _log_in_with_jwt,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with a JWT from an external identity provider.

Configuration:

  jwt=<string>
      The signed JWT.

  role=<string>
      The role to use.""",
    ),
    "oidc": LoginMethod(
        _log_in_with_oidc,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in through an OIDC provider in a browser. The provider redirects the
  browser to a listener that the command starts on this machine.

      $ {program} login -method={type} role=people

Configuration:

  role=<string>
      The role to use; the mount's default role if omitted.

  callbackmode=<client|direct|device>
      The role's callback_mode; client by default. With direct or device,
      the browser may be on another machine, as in an SSH session.

  port=<int>
      The port of the callback listener; 8250 by default.

  listenaddress=<string>
      The address of the callback listener; localhost by default.

  callbackhost=<string>, callbackport=<int>, callbackmethod=<http|https>
      The host, port and scheme of the redirect URI; by default localhost and
      the listener's port. With callbackmode=direct, they refer to the server.

  skip_browser=<bool>
      Print the login URL instead of opening a browser.""",
    ),
    "kubernetes": LoginMethod(
        _log_in_with_jwt,
        """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with a Kubernetes service account token.

Configuration:

  jwt=<string>
      The service account's token.

  role=<string>
      The role to use.""",
    ),
}
