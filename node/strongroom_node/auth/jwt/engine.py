"""A jwt or oidc mount: its configuration, its roles and its cached provider data."""

import asyncio
from typing import Any, Final

import msgspec

from strongroom_node.auth.jwt.entra import EntraDirectory, EntraSettings
from strongroom_node.auth.jwt.google import GoogleDirectory, GoogleSettings
from strongroom_node.auth.jwt.poll_limiter import PollLimiter, StartLimiter
from strongroom_node.auth.jwt.provider import DiscoveryDocument, ProviderClient
from strongroom_node.auth.jwt.record import CONFIG, ROLES, Config, Role
from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.internal.group_source import GroupSourceByRole
from strongroom_node.sdk.jwt.claims import Claims
from strongroom_node.sdk.jwt.failures import translate_provider_error
from strongroom_node.sdk.jwt.jws import ALGORITHMS, SignedToken, load_pem_key
from strongroom_node.sdk.jwt.key_sets import KeySet, verify_with_key_sets, verify_with_keys
from strongroom_node.sdk.jwt.provider_cache import ProviderCache
from strongroom_node.sdk.login import require_unchanged
from strongroom_node.sdk.names.validation import is_name
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.web import WebRequestFailed

CONCURRENT_CODE_EXCHANGES_MAX: Final = 16
"""Maximum number of concurrent authorization code exchanges, so that forged codes cannot flood the provider."""


class TokenIssuer:
    """The token issuer of one configuration: static public keys, or key sets fetched from a provider."""

    def __init__(self, engine: JWTEngine, config: Config) -> None:
        """Load the static keys. Provider metadata and key sets are fetched on first use."""
        now = engine.system.now
        self.config = config
        self.provider = ProviderClient(config)
        self.metadata: ProviderCache[DiscoveryDocument] = ProviderCache(self.provider.fetch_discovery_document, now)
        self.exchange_semaphore = asyncio.Semaphore(CONCURRENT_CODE_EXCHANGES_MAX)
        self.poll_limiter = PollLimiter()
        self.start_limiter = StartLimiter()
        self._static_keys = tuple(load_pem_key(encoded) for encoded in config.jwt_validation_pubkeys)
        self._key_sets: list[KeySet] = [
            ProviderCache((self.provider if source is config else ProviderClient(source)).fetch_keys, now)
            for source in config.split_by_key_set()
        ]
        settings = parse_provider_config(config)
        self._entra = EntraDirectory(settings, self.provider.tls) if isinstance(settings, EntraSettings) else None
        self._google = GoogleDirectory(settings, engine.system) if isinstance(settings, GoogleSettings) else None

    async def verify_token(self, encoded: str, default_algorithms: tuple[str, ...] = ALGORITHMS) -> dict[str, Any]:
        """Verify a token's signature and return its claims. Raises BadRequest or UpstreamFailed."""
        token = SignedToken(encoded)
        algorithms = self.config.jwt_supported_algs or default_algorithms
        if (claims := await verify_with_keys(token, self._static_keys, algorithms)) is not None:
            return claims
        return await verify_with_key_sets(token, self._key_sets, algorithms)

    async def extend_claims(self, claims: Claims, role: Role, access_token: str, *, is_caller_supplied: bool) -> Claims:
        """Add user data from the provider's directory to the claims, for `bound_claims`.

        `is_caller_supplied` means that the login request supplied `access_token`, so that token may belong to another
        user. Raise BadRequest or SystemUnreachable on failure.
        """
        try:
            if self._entra is not None:
                return await self._entra.extend_claims(
                    claims, role, access_token, is_caller_supplied=is_caller_supplied
                )
            if self._google is not None:
                return await self._google.extend_claims(claims, role)
        except WebRequestFailed as error:
            raise translate_provider_error(error, "failed to fetch groups or user info") from error
        return claims


def parse_provider_config(config: Config) -> EntraSettings | GoogleSettings | None:
    """Return the settings of a provider with a user directory, or None. Raises msgspec.ValidationError."""
    if config.provider == "azure":
        return msgspec.convert(config.provider_config, EntraSettings, strict=False)
    if config.provider == "gsuite":
        return msgspec.convert(config.provider_config, GoogleSettings, strict=False)
    return None


class JWTEngine(Engine, GroupSourceByRole):
    """A jwt or oidc mount: the configuration at `config`, roles at `role/<name>`."""

    def __init__(self, context: MountContext) -> None:
        """Start with no cached issuer. The cache is discarded whenever the configuration changes."""
        super().__init__(context)
        self._issuer: TokenIssuer | None = None

    def get_group_source(self, role_name: str) -> str:
        """Return a role's groups claim, or "" if the role has none or does not exist."""
        role = self.get_role(role_name) if role_name else None
        return "" if role is None else role.groups_claim.removeprefix("/")

    def require_issuer(self) -> TokenIssuer:
        """Return the token issuer of this mount. Raise BadRequest if the mount is not configured."""
        config = CONFIG.get(self.view)
        if config is None:
            raise BadRequest("could not load configuration")
        if self._issuer is None or self._issuer.config != config:
            self._issuer = TokenIssuer(self, config)
        return self._issuer

    def get_role(self, name: str) -> Role | None:
        """Return the role with this lowercase name, or None."""
        return ROLES.get(self.view, name)

    def require_unchanged(self, issuer: TokenIssuer, name: str, role: Role) -> None:
        """Raise BadRequest if the role or configuration changed while a login was waiting for the provider."""
        require_unchanged((issuer.config, role), (self.require_issuer().config, self.get_role(name)))

    def resolve_role_name(self, request: Request) -> str:
        """Return the name of the requested or default role.

        Raises BadRequest if the request names no role and the mount is not configured.
        """
        return str(request.get("role", "") or self.require_issuer().config.default_role).lower()

    def require_login_role(self, request: Request) -> tuple[str, Role]:
        """Return the requested or default role with its name. Raise BadRequest if there is none."""
        name = self.resolve_role_name(request)
        if not name:
            raise BadRequest("missing role")
        role = self.get_role(name) if is_name(name) else None
        if role is None:
            raise BadRequest(f'role "{name[:100]}" could not be found')
        return name, role
