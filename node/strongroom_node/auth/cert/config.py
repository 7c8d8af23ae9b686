"""The configuration path of a cert mount."""

from typing import Final

import msgspec

from strongroom_node.auth.cert.records import CONFIG, Config
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Field, Ignored, Int
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request

OCSP_CACHE_SIZE_MAX: Final = 100_000
"""Upper limit of `ocsp_cache_size`, as in Vault. An entry takes about 200 bytes."""

_FIELDS: Final[dict[str, Field]] = {
    "disable_binding": Bool("Allow token renewal without the certificate that was used to log in."),
    "enable_identity_alias_metadata": Bool("Store the certificate's metadata with the caller's alias."),
    "ocsp_cache_size": Int("Maximum number of cached OCSP responses; 0 for the default of 100."),
    "enable_metadata_on_failures": Ignored("a failed login returns no certificate metadata."),
    "role_cache_size": Ignored("the role cache size is not configurable.", default=200),
}


def update_config(current_config: Config | None, request: Request) -> Config:
    """Return the configuration updated with the request's fields. Raise BadRequest for an invalid cache size."""
    config = apply_request_fields(current_config or Config(), request)
    if not 0 <= config.ocsp_cache_size <= OCSP_CACHE_SIZE_MAX:
        raise BadRequest(f"invalid cache size, must be <= {OCSP_CACHE_SIZE_MAX}")
    return config


PATHS = CONFIG.paths(
    "config",
    fields=_FIELDS,
    describe=msgspec.structs.asdict,
    build_record=update_config,
    help="Configure the cert auth method.",
)
