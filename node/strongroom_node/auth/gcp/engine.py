"""A gcp mount, and the public keys with which it verifies tokens."""

from functools import partial

from joserfc.jwk import Key

from strongroom_node.auth.gcp.records import CONFIG, ROLES, Config, Role
from strongroom_node.sdk.cloud.gcp.client import build_api_url
from strongroom_node.sdk.cloud.gcp.mount import GCPMount
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.engine import MountContext
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable, UpstreamFailed
from strongroom_node.sdk.internal.group_source import GroupSourceByRole
from strongroom_node.sdk.jwt.jws import KEYS_MAX, load_pem_key
from strongroom_node.sdk.jwt.key_sets import KeySet
from strongroom_node.sdk.jwt.provider_cache import ProviderCache
from strongroom_node.sdk.names.validation import is_name
from strongroom_node.sdk.web import WebRequestFailed


class GCPAuthEngine(GCPMount, GroupSourceByRole):
    """A gcp mount: the configuration at `config`, roles at `role/<name>`."""

    config_records = CONFIG

    def __init__(self, context: MountContext) -> None:
        """Start with no cached keys."""
        super().__init__(context)
        self._google_keys: tuple[str, KeySet] | None = None

    @property
    def iam_url(self) -> str:
        """Return the URL of the IAM API at the configured endpoint."""
        return f"{self.get_config().get_endpoint('iam')}/v1"

    @property
    def google_keys_url(self) -> str:
        """Return the URL of the keys with which Google signs identity tokens."""
        return f"{self.get_config().get_endpoint('api')}/oauth2/v1/certs"

    @property
    def google_keys(self) -> KeySet:
        """Return the cache of the keys with which Google signs identity tokens."""
        url = self.google_keys_url
        if self._google_keys is None or self._google_keys[0] != url:
            self._google_keys = url, ProviderCache(partial(self._fetch_google_keys, url), self.system.now)
        return self._google_keys[1]

    def get_config(self) -> Config:
        """Return the configuration, or the defaults if none is stored."""
        return CONFIG.get(self.view) or Config()

    def get_role(self, name: str) -> Role | None:
        """Return a role by its case-insensitive name, or None."""
        return ROLES.get(self.view, name.lower()) if is_name(name) else None

    def get_group_source(self, role_name: str) -> str:
        """Return the same source for all roles with `add_group_aliases`, and "" for any other."""
        role = self.get_role(role_name)
        return "project ancestry" if role is not None and role.add_group_aliases else ""

    async def fetch_account_key(self, account: str, key_id: str) -> Key:
        """Fetch a service account's public key. It is not cached, so a deleted key stops working immediately.

        Raises BadRequest if the account has no such key.
        """
        url = build_api_url(f"{self.get_config().get_endpoint('api')}/service_accounts/v1/metadata/x509", account)
        try:
            certificates = await self.gcp.rest.call("GET", url, operation="read a service account's public keys")
        except CloudError as error:
            if error.status not in {400, 404}:
                raise
            certificates = {}
        key = _load_certificate_key(key_id, certificates.get(key_id))
        if key is None:
            raise BadRequest(f'unable to get public key "{key_id[:64]}" for JWT subject "{account}"')
        return key

    async def _fetch_google_keys(self, url: str) -> tuple[Key, ...]:
        try:
            certificates = await self.gcp.rest.call("GET", url, operation="read Google's signing keys")
        except (SystemUnreachable, UpstreamFailed) as error:
            raise WebRequestFailed(str(error)) from error
        keys = (_load_certificate_key(key_id, pem) for key_id, pem in list(certificates.items())[:KEYS_MAX])
        return tuple(key for key in keys if key is not None)


def _load_certificate_key(key_id: str, certificate: object) -> Key | None:
    try:
        return load_pem_key(certificate, key_id) if isinstance(certificate, str) else None
    except ValueError:
        return None
