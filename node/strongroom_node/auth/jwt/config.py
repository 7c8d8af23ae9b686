"""Configure a jwt or oidc mount: its source of signing keys and its OIDC client."""

import asyncio
import re
from typing import Annotated, Any, ClassVar, Final, NotRequired, TypedDict

import msgspec
import structlog

from strongroom_node.auth.jwt.engine import JWTEngine, parse_provider_config
from strongroom_node.auth.jwt.google import GoogleSettings, require_key_access, sign_assertion
from strongroom_node.auth.jwt.provider import DISCOVERY_PATH, ISSUER_MISMATCH_MESSAGE, ProviderClient
from strongroom_node.auth.jwt.record import CONFIG, ROLES, Config
from strongroom_node.auth.jwt.shared_issuers import build_unbound_role_error, has_shared_issuer, is_unbound
from strongroom_node.sdk.concurrency.record_scan import RecordScan
from strongroom_node.sdk.diagnosis.notes import suggest_connection_remedy
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import (
    Bool,
    Field,
    FieldInvalid,
    Ignored,
    Map,
    StringList,
    Text,
    Unsupported,
    coerce_fields,
)
from strongroom_node.sdk.internal.list_fields import split_json_objects
from strongroom_node.sdk.jwt.failures import ProviderThrottled, ProviderUnreachable
from strongroom_node.sdk.jwt.jws import ALGORITHMS, load_pem_key
from strongroom_node.sdk.names.equivalents import declare_alias
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import RecordCheck, apply_request_fields
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.web import INTERNAL_ADDRESS_MESSAGE, WebRequestFailed
from strongroom_node.spelling import find_intended_name
from strongroom_storage.crypto.entropy import random_bytes

KEY_SOURCE_FIELDS: Final = ("jwt_validation_pubkeys", "jwks_url", "jwks_pairs", "oidc_discovery_url")
PUBLIC_KEYS_MAX: Final = 100
JWKS_PAIRS_MAX: Final = 64
"""Maximum number of `jwks_pairs`. A token with an unknown key is tried against every key set."""
_PROVIDERS: Final = ("", "azure", "gsuite", "ibmisam", "secureauth")
_SCOPE: Final = re.compile(r"[\w.:/-]{1,100}", re.ASCII)
_log = structlog.get_logger("jwt")


class _JWKSPair(TypedDict):
    jwks_url: Annotated[str, msgspec.Meta(min_length=1)]
    jwks_ca_pem: NotRequired[str | None]


class _JWKSPairs(Field):
    """A list of maps with `jwks_url` and an optional `jwks_ca_pem`. The CLI sends a map or list as JSON text."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "array", "items": {"type": "object"}}

    def coerce(self, value: Any) -> Any:
        """Return a list of maps, with the keys as they were written."""
        try:
            decoded = msgspec.json.decode(value or "[]") if isinstance(value, str) else value
            self.check_size(decoded)
            items = decoded if isinstance(decoded, list | tuple) else [decoded]
            return msgspec.convert([Map().coerce(item) for item in items], list[_JWKSPair])
        except JSON_ERRORS as error:
            raise FieldInvalid(f"expected a list of maps with jwks_url and jwks_ca_pem: {error}") from None

    def split_items(self, value: Any) -> list[str]:
        """Return the text of each map in a string."""
        return split_json_objects(value) if isinstance(value, str) else []


def _describe_config(config: Config) -> dict[str, Any]:
    """Return the configuration without the client secret and the service account's key."""
    settings = {name: getattr(config, name) for name in _FIELDS if name != "oidc_client_secret"}
    if not config.oidc_public_device_client:  # Vault lacks the field
        del settings["oidc_public_device_client"]
    provider_config = {key: value for key, value in config.provider_config.items() if key != "gsuite_service_account"}
    return settings | {"provider_config": provider_config}


async def write(engine: JWTEngine, request: Request) -> Response | None:
    """Replace the whole configuration, after fetching every key set that it names."""
    request.fields |= coerce_fields({"unsupported_critical_cert_extensions": StringList()}, request.data)
    oidc_state_key = random_bytes(32)
    config = apply_request_fields(Config(state_key=oidc_state_key), request)
    validate_config(config)
    warnings = await _check_provider_config(engine, config)
    checks = (_check_key_set(source) for source in config.split_by_key_set())
    for failure in await asyncio.gather(*checks, return_exceptions=True):
        if failure is not None:
            raise failure
    if has_shared_issuer(config):
        unbound_roles = RecordScan(engine.view, ROLES.prefix, ROLES.decode, select=is_unbound)
        await unbound_roles.load()
        if name := next(iter(unbound_roles.finish()), ""):
            raise build_unbound_role_error(name)
    await CONFIG.update_from_request(engine, request, lambda _before, _request: config)
    return Response(warnings=warnings) if warnings else None


def validate_config(config: Config) -> None:
    """Raise BadRequest for configuration errors that can be detected without calling the provider."""
    _check_key_source(config)
    _check_oidc_client(config)
    if config.provider not in _PROVIDERS:
        raise BadRequest(f"unsupported provider in provider_config: use one of {', '.join(filter(None, _PROVIDERS))}")


async def _check_provider_config(engine: JWTEngine, config: Config) -> list[str]:
    """Validate `provider_config`, and return warnings about its unused settings. Raises BadRequest."""
    try:
        settings = parse_provider_config(config)
        if isinstance(settings, GoogleSettings) and (settings.fetch_groups or settings.fetch_user_info):
            require_key_access(settings, engine.system)
            await engine.system.run_blocking(sign_assertion, settings, engine.system.now())
    except (msgspec.ValidationError, ValueError) as error:
        raise BadRequest(f"invalid provider_config: {error}") from None
    _validate_provider_keys(config)
    if settings is None:
        return []
    unused = config.provider_config.keys() - {"provider", *settings.__struct_fields__}
    if isinstance(settings, GoogleSettings) and settings.user_custom_schemas and not settings.fetch_user_info:
        unused.add("user_custom_schemas")
    return [f"these keys of provider_config have no effect: {', '.join(sorted(unused))}"] if unused else []


def _validate_provider_keys(config: Config) -> None:
    """Raise BadRequest if `provider_config` lacks its provider, or has a misspelled key."""
    keys = [key for key, value in config.provider_config.items() if value]
    if keys and not config.provider:
        raise BadRequest("provider_config cannot apply without its key provider: add that key, or omit provider_config")
    settings = parse_provider_config(config)
    known_keys = () if settings is None else settings.__struct_fields__
    for key in keys:
        if key not in known_keys and (intended_key := find_intended_name(key, known_keys)):
            raise BadRequest(f'provider_config has the unknown key "{key}"; did you mean {intended_key}?')


def _check_key_source(config: Config) -> None:
    if sum(bool(getattr(config, name)) for name in KEY_SOURCE_FIELDS) != 1:
        raise BadRequest(
            "exactly one of 'jwt_validation_pubkeys', 'jwks_url', 'jwks_pairs' or 'oidc_discovery_url' must be set"
        )
    if config.jwks_pairs and config.jwks_ca_pem:
        raise BadRequest("CA PEMs must be provided as part of the 'jwks_pairs' when using multiple JWKS URLs")
    if len(config.jwt_validation_pubkeys) > PUBLIC_KEYS_MAX:
        raise BadRequest(f"jwt_validation_pubkeys can have at most {PUBLIC_KEYS_MAX} keys")
    for text in config.jwt_validation_pubkeys:
        try:
            load_pem_key(text)
        except ValueError as error:
            raise BadRequest(
                "error parsing public key: it must be an RSA (2048 bits or more), EC or Ed25519 key in PEM"
            ) from error
    for name in config.jwt_supported_algs:
        if name not in ALGORITHMS:
            raise BadRequest(f'invalid jwt_supported_algs: unsupported signing algorithm "{name[:32]}"')


def _check_oidc_client(config: Config) -> None:
    if config.oidc_public_device_client and not config.oidc_client_id:
        raise BadRequest("'oidc_public_device_client' needs 'oidc_client_id'")
    if bool(config.oidc_client_id) != bool(config.oidc_client_secret or config.oidc_public_device_client):
        raise BadRequest("both 'oidc_client_id' and 'oidc_client_secret' must be set for OIDC")
    if config.oidc_client_id and not config.oidc_discovery_url:
        raise BadRequest("'oidc_discovery_url' must be set for OIDC")
    if ".well-known" in config.oidc_discovery_url:
        raise BadRequest("'oidc_discovery_url' contains '.well-known' component")
    if config.oidc_response_mode not in {"", "query", "form_post"}:
        raise BadRequest("invalid response_mode: must be query or form_post")
    if not set(config.oidc_response_types) <= {"code", "id_token"}:
        raise BadRequest("invalid response_types: 'code' and 'id_token' are allowed")
    if "id_token" in config.oidc_response_types and config.oidc_response_mode != "form_post":
        raise BadRequest("query response_mode may not be used with an id_token response_type")


async def _check_key_set(config: Config) -> None:
    """Raise BadRequest unless the keys can be fetched. Its message is Vault's, and its data has the reason."""
    kind = "oidc discovery" if config.oidc_discovery_url else "jwks"
    try:
        await ProviderClient(config).fetch_keys()
    except ValueError as error:
        raise BadRequest("could not parse CA PEM value successfully") from error
    except WebRequestFailed as error:
        _log.warning("configuration rejected: cannot fetch the provider's keys", kind=kind, reason=str(error))
        if str(error) == INTERNAL_ADDRESS_MESSAGE:
            raise BadRequest(f"error checking {kind} URL{_INTERNAL_JWKS_HINT}") from error
        reason = f"{error}. {_suggest_remedy(config, error)}"
        raise BadRequest(f"error checking {kind} URL", data={"reason": reason}) from error


def _suggest_remedy(config: Config, error: WebRequestFailed) -> str:
    is_discovery = bool(config.oidc_discovery_url)
    if isinstance(error, ProviderUnreachable | ProviderThrottled):
        fields = ("oidc_discovery_url", "oidc_discovery_ca_pem") if is_discovery else ("jwks_url", "jwks_ca_pem")
        return suggest_connection_remedy(str(error), *fields)
    if str(error) == ISSUER_MISMATCH_MESSAGE:
        return f'Open {DISCOVERY_PATH} below this URL, and enter the value of "issuer" (oidc_discovery_url).'
    if is_discovery:
        return f"Enter the issuer URL with its realm or tenant: the part before {DISCOVERY_PATH} (oidc_discovery_url)."
    return "Enter the jwks_uri of the provider's discovery document (jwks_url)."


async def read_provider(engine: JWTEngine, _request: Request) -> Response | None:
    """Return the issuer and the scopes from the provider's discovery document, or None if the mount uses none."""
    config = CONFIG.get(engine.view)
    if config is None or not config.oidc_discovery_url:
        return None
    metadata = await engine.require_issuer().metadata.get()
    offered = metadata.scopes_supported if isinstance(metadata.scopes_supported, list) else []
    scopes = [scope for scope in offered if isinstance(scope, str) and _SCOPE.fullmatch(scope)]
    return Response(data={"issuer": metadata.issuer, "scopes": scopes})


_INTERNAL_JWKS_HINT: Final = (
    ": its jwks_uri points to an internal address, which only an operator may configure; set "
    "jwks_url and jwks_ca_pem instead of oidc_discovery_url"
)
"""Error hint for an internal `jwks_uri`, such as the cluster-internal address that Kubernetes advertises."""


_FIELDS: Final[dict[str, Field]] = {
    "bound_issuer": Text("The iss claim that tokens must have."),
    "default_role": Text("Role to use if a login specifies none.", common=True, values_from="role"),
    "jwks_ca_pem": Text("CA certificates for jwks_url, in PEM. Default: the system's.", syntax="file"),
    "jwks_pairs": _JWKSPairs("List of JWKS endpoints, each with jwks_url and jwks_ca_pem.", max_items=JWKS_PAIRS_MAX),
    "jwks_url": Text("URL of the JWKS with the signing keys."),
    "jwt_supported_algs": StringList(
        "Allowed signing algorithms. Default: RS256 for oidc, all asymmetric ones for jwt."
    ),
    "jwt_validation_pubkeys": StringList("Public keys that verify signatures, in PEM."),
    "namespace_in_state": Bool("Accepted for compatibility; it has no effect.", default=True),
    "oidc_client_id": Text("OAuth client ID.", common=True),
    "oidc_client_secret": Text("OAuth client secret.", secret=True, common=True),
    "oidc_discovery_ca_pem": Text(
        "CA certificates for oidc_discovery_url, in PEM. Default: the system's.", syntax="file"
    ),
    "oidc_discovery_url": Text("The provider's issuer URL, without /.well-known.", common=True),
    "oidc_public_device_client": Bool(
        "Send no client secret in device logins, as Entra ID requires. Only other logins then need a secret."
    ),
    "oidc_response_mode": Text("OAuth response mode: query or form_post.", options=("query", "form_post")),
    "oidc_response_types": StringList("OAuth response types: code, id_token or both."),
    "provider_config": Map("Provider-specific settings. Set provider to azure, gsuite, ibmisam or secureauth."),
    "unsupported_critical_cert_extensions": Ignored("OpenSSL rejects a certificate with an unknown critical extension"),
}

_CONFIG_PATHS = CONFIG.paths(
    "config",
    fields={
        **_FIELDS,
        "skip_jwks_validation": Ignored("the configuration is validated as if it were false"),
        "override_allowed_server_names": Unsupported("the provider's certificate must name the host of its URL"),
    },
    describe=_describe_config,
    write=write,
    response_fields={"unsupported_critical_cert_extensions": StringList("Always empty.")},
    help="Configure the source of signing keys and the OIDC client.",
    form_sections={"OIDC": "oidc_* provider_config namespace_in_state", "Signing keys": "jwks_* jwt_*"},
)

RECORD_CHECK: Final = RecordCheck("config", CONFIG, _validate_provider_keys)

PATHS = (
    *_CONFIG_PATHS,
    Path(
        "config/provider",
        read=read_provider,
        response_fields={"issuer": Text("The provider's issuer."), "scopes": StringList("Scopes that it offers.")},
        reaches=declare_alias("config", Operation.READ),
        ui_hidden=True,
        help="Read what the provider's discovery document offers.",
    ),
)
