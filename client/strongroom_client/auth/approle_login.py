"""AppRole logins, with a secret ID that may be response-wrapped."""

from typing import TYPE_CHECKING

from strongroom_client.auth.method import Credential, FilePath, LoginMethod, RequestLogin, send_login
from strongroom_client.auth.requests import build_approle_login
from strongroom_client.errors import CredentialsUnavailable, RequestRejected
from strongroom_client.response import ResponseEnvelope

if TYPE_CHECKING:
    from strongroom_client.session import Session


class _WrappedAppRoleLogin:
    def __init__(self, role_id: Credential, secret_id: Credential, mount: str, wrapping_path: str) -> None:
        self._role_id, self._secret_id = role_id, secret_id
        self._mount, self._wrapping_path = mount, wrapping_path.strip("/")
        self._used_wrapping_token = ""
        """The last wrapping token that was unwrapped or found unusable. It is never sent again."""
        self._unwrapped_secret_id = ""

    async def log_in(self, session: Session, *, wrap_ttl: str = "") -> ResponseEnvelope:
        role_id, wrapping_token = self._role_id.read(), self._secret_id.read()
        if wrapping_token != self._used_wrapping_token:
            self._unwrapped_secret_id = await self._unwrap(session, wrapping_token)
        secret_id = self._unwrapped_secret_id
        if not secret_id:
            raise CredentialsUnavailable(f"waiting for a new wrapped secret ID{self._describe_source()}")
        return await send_login(session, build_approle_login(self._mount, role_id, secret_id), wrap_ttl)

    async def _unwrap(self, session: Session, token: str) -> str:
        """Verify a wrapping token's creation path to detect a substituted token, then unwrap the token."""
        try:
            lookup = await session.request("PUT", "sys/wrapping/lookup", {"token": token}, token="", idempotent=True)
            creation_path = str(lookup.data().get("creation_path") or "")
            if creation_path.strip("/") != self._wrapping_path:
                self._used_wrapping_token = token
                raise CredentialsUnavailable(
                    f"the wrapping token{self._describe_source()} was created at {creation_path!r}, not at "
                    f"{self._wrapping_path!r}; it may have been substituted, and was not unwrapped"
                )
            response = await session.request("PUT", "sys/wrapping/unwrap", token=token)
        except RequestRejected as error:
            if error.is_transient:
                raise
            self._used_wrapping_token = token
            raise CredentialsUnavailable(
                f"the wrapped secret ID{self._describe_source()} has expired or was already unwrapped; if it has not "
                "expired, someone else may have read it"
            ) from error
        self._used_wrapping_token = token
        self._secret_id.remove_file()
        return str(response.data().get("secret_id") or "")

    def _describe_source(self) -> str:
        return f" in {self._secret_id.path}" if self._secret_id.path else ""


def approle(
    role_id: str = "",
    secret_id: str = "",
    *,
    role_id_file: FilePath = "",
    secret_id_file: FilePath = "",
    mount: str = "approle",
    remove_secret_id_file: bool = False,
    wrapping_path: str = "",
) -> LoginMethod:
    """Log in with an AppRole.

    With `wrapping_path`, such as `auth/approle/role/web/secret-id`, the secret ID is a wrapping token that must have
    been created at that path.
    """
    remove_option = "remove_secret_id_file_after_reading" if remove_secret_id_file else ""
    role = Credential("role ID", role_id, role_id_file)
    secret = Credential(
        "secret ID", secret_id, secret_id_file, is_optional=not wrapping_path, remove_option=remove_option
    )
    if wrapping_path.strip("/"):
        return _WrappedAppRoleLogin(role, secret, mount, wrapping_path)
    return RequestLogin(lambda: build_approle_login(mount, role.read(), secret.read()), secret)
