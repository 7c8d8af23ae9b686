"""The login methods that need at most one request."""

from typing import TYPE_CHECKING, Final

from strongroom_client.auth.method import Credential, FilePath, LoginMethod, RequestLogin, is_denied_by_policy
from strongroom_client.auth.requests import (
    build_cert_login,
    build_github_login,
    build_jwt_login,
    build_password_login,
    convert_token_lookup,
)
from strongroom_client.errors import RequestRejected, SettingsInvalid
from strongroom_client.response import ResponseEnvelope

if TYPE_CHECKING:
    from strongroom_client.session import Session

SERVICE_ACCOUNT_TOKEN_FILE: Final = "/var/run/secrets/kubernetes.io/serviceaccount/token"


class _TokenLogin:
    """Uses an existing token, and looks up its TTL."""

    def __init__(self, credential: Credential) -> None:
        self._credential = credential

    async def log_in(self, session: Session, *, wrap_ttl: str = "") -> ResponseEnvelope:
        if wrap_ttl:
            raise SettingsInvalid("an existing token cannot be response-wrapped")
        value = self._credential.read()
        try:
            data = (await session.request("GET", "auth/token/lookup-self", token=value)).data()
        except RequestRejected as error:
            if not is_denied_by_policy(error):
                raise
            data = {}  # a token without the default policy is usable, but cannot be looked up or renewed
        return convert_token_lookup({**data, "id": value})


class _CertLogin(RequestLogin):
    """Reads the certificate files again before each login."""

    async def log_in(self, session: Session, *, wrap_ttl: str = "") -> ResponseEnvelope:
        session.transport.reload_tls()
        return await super().log_in(session, wrap_ttl=wrap_ttl)


def token(value: str) -> LoginMethod:
    """Use an existing token. It is renewed for as long as the server allows."""
    return _TokenLogin(Credential("token", value.strip()))


def token_file(path: FilePath) -> LoginMethod:
    """Use the token in a file, such as an agent's sink. The file is read again when the token becomes invalid."""
    return _TokenLogin(Credential("token", path=path))


def cert(name: str = "", *, mount: str = "cert", reload: bool = True) -> LoginMethod:
    """Log in with the client certificate of the settings. With `reload`, each login reads its files again."""
    return (_CertLogin if reload else RequestLogin)(lambda: build_cert_login(mount, name))


def github(token: str = "", *, token_file: FilePath = "", mount: str = "github") -> LoginMethod:
    """Log in with a GitHub personal access token."""
    credential = Credential("GitHub token", token, token_file)
    return RequestLogin(lambda: build_github_login(mount, credential.read()))


def jwt(
    role: str = "",
    jwt: str = "",
    *,
    jwt_file: FilePath = "",
    mount: str = "jwt",
    remove_file: bool = False,
    follow_symlinks: bool = False,
) -> LoginMethod:
    """Log in with a JWT.

    `remove_file` deletes the file after a successful login; with `follow_symlinks`, a symlink's target instead.
    """
    remove_option = "remove_jwt_after_reading" if remove_file else ""
    credential = Credential("JWT", jwt, jwt_file, remove_option=remove_option, follow_symlinks=follow_symlinks)
    return RequestLogin(lambda: build_jwt_login(mount, credential.read(), role), credential)


def kubernetes(
    role: str, *, token_file: FilePath = SERVICE_ACCOUNT_TOKEN_FILE, mount: str = "kubernetes"
) -> LoginMethod:
    """Log in with the pod's service account token."""
    credential = Credential("service account token", path=token_file)
    return RequestLogin(lambda: build_jwt_login(mount, credential.read(), role))


def userpass(
    username: str,
    password: str = "",
    *,
    password_file: FilePath = "",
    mount: str = "userpass",
    remove_file: bool = False,
) -> LoginMethod:
    """Log in with a user name and password. Only line endings are stripped from the end of a password file."""
    remove_option = "remove_password_after_reading" if remove_file else ""
    credential = Credential("password", password, password_file, keep_spaces=True, remove_option=remove_option)
    return RequestLogin(lambda: build_password_login(mount, username, credential.read()), credential)


def ldap(
    username: str, password: str = "", *, password_file: FilePath = "", mount: str = "ldap", remove_file: bool = False
) -> LoginMethod:
    """Log in with the password of an LDAP user."""
    return userpass(username, password, password_file=password_file, mount=mount, remove_file=remove_file)


def radius(
    username: str, password: str = "", *, password_file: FilePath = "", mount: str = "radius", remove_file: bool = False
) -> LoginMethod:
    """Log in with the password of a RADIUS user."""
    return userpass(username, password, password_file=password_file, mount=mount, remove_file=remove_file)
