"""The unauthenticated CRL endpoints, CRL rotation and the CRL configuration."""

from collections.abc import AsyncIterator, Iterable
from typing import Any, Final

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.conditional import build_conditional_response
from strongroom_node.engines.pki.crl_publisher import (
    catch_external_key_error,
    find_revocation_signer,
    get_or_sign_delta_crl,
    iter_crl_chunks,
    load_crl_manifest,
    map_cas_to_issuers,
    publish_crl,
    publish_delta_crl,
)
from strongroom_node.engines.pki.engine import CRL_CONFIG, DEFAULT_CRL_CONFIG, PKIEngine
from strongroom_node.engines.pki.ignored_settings import list_ignored_setting_warnings
from strongroom_node.engines.pki.records import CRLConfig, CRLManifest
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.errors import BadRequest, NotFound, RequestError, Unavailable
from strongroom_node.sdk.fields import Bool, Field, Int, Text
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration
from strongroom_node.sdk.path import Exposure, Handler, Path
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response, Stream

DER_CONTENT_TYPE: Final = "application/pkix-crl"
PEM_CONTENT_TYPE: Final = "application/x-pem-file"
CRL_PEM_LABEL: Final = "X509 CRL"
IN_MEMORY_BYTES_MAX: Final = 1 << 20
"""Maximum size of a DER CRL that is sent from memory. Larger ones are streamed from the store."""
PEM_OR_JSON_CRL_BYTES_MAX: Final = 16 << 20
"""Maximum size of a CRL that is sent as PEM or JSON, which requires all of it in memory."""


def _resolve_ca_id(engine: PKIEngine, request: Request) -> str:
    """Return the CA ID of the issuer in the URL, or else of the default issuer. Return "" if there is no default."""
    reference = request.fields.get("issuer_ref", "default")
    if reference == "default" and not engine.get_issuer_directory().default:
        return ""
    return engine.get_issuer(engine.find_issuer(reference)).ca_id


def _compute_crl_size(manifest: CRLManifest) -> int:
    entries_size = 0 if manifest.is_disabled else sum(size for _, size in manifest.parts)
    return len(manifest.header) + entries_size + len(manifest.trailer)


class _CRLStream:
    """A large CRL, streamed from its stored chunks ("parts"). Parts are append-only, but a rebuild may delete them."""

    def __init__(self, engine: PKIEngine, ca_id: str, manifest: CRLManifest) -> None:
        self._bytes_left = _compute_crl_size(manifest)
        self._chunks = iter_crl_chunks(engine, ca_id, manifest)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Yield the parts in order. Raise Unavailable if one was deleted during the transfer."""
        for chunk in self._chunks:
            self._bytes_left -= len(chunk)
            yield chunk
        if self._bytes_left:
            raise Unavailable("the CRL was replaced during the download")

    def close(self) -> None:
        """Do nothing: the stream holds no resources."""


async def _load_delta(engine: PKIEngine, request: Request) -> bytes:
    """Return the delta CRL in DER, or b"" if the issuer has no CRL."""
    delta = await get_or_sign_delta_crl(engine, _resolve_ca_id(engine, request))
    return b"" if delta is None else delta.der


def _load_complete_crl(engine: PKIEngine, request: Request) -> bytes:
    """Return the complete CRL in DER, or b"" if there is none. Raise BadRequest if it is too large to buffer."""
    ca_id = _resolve_ca_id(engine, request)
    manifest = load_crl_manifest(engine, ca_id) if ca_id else None
    if manifest is None:
        return b""
    if _compute_crl_size(manifest) > PEM_OR_JSON_CRL_BYTES_MAX:
        raise BadRequest(f"the CRL has more than {PEM_OR_JSON_CRL_BYTES_MAX} bytes: fetch it in DER")
    return b"".join(iter_crl_chunks(engine, ca_id, manifest))


async def read_der(engine: PKIEngine, request: Request) -> Response | None:
    """Return the complete CRL in DER."""
    ca_id = _resolve_ca_id(engine, request)
    manifest = load_crl_manifest(engine, ca_id) if ca_id else None
    if manifest is not None and _compute_crl_size(manifest) > IN_MEMORY_BYTES_MAX:
        return build_conditional_response(
            engine,
            request,
            (ca_id, manifest.number),
            lambda: Stream(_CRLStream(engine, ca_id, manifest), DER_CONTENT_TYPE),
        )
    return _serve_complete_crl(engine, request, DER_CONTENT_TYPE)


async def read_pem(engine: PKIEngine, request: Request) -> Response | None:
    """Return the complete CRL in PEM."""
    return _serve_complete_crl(engine, request, PEM_CONTENT_TYPE)


async def read_json(engine: PKIEngine, request: Request) -> Response | None:
    """Return the complete CRL as PEM in a JSON response."""
    return _build_json_response(_load_complete_crl(engine, request))


async def read_delta_der(engine: PKIEngine, request: Request) -> Response | None:
    """Return the delta CRL, with the revocations since the complete CRL, in DER."""
    return await _serve_delta(engine, request, DER_CONTENT_TYPE)


async def read_delta_pem(engine: PKIEngine, request: Request) -> Response | None:
    """Return the delta CRL in PEM."""
    return await _serve_delta(engine, request, PEM_CONTENT_TYPE)


async def read_delta_json(engine: PKIEngine, request: Request) -> Response | None:
    """Return the delta CRL as PEM in a JSON response."""
    return _build_json_response(await _load_delta(engine, request))


async def read_issuer_json(engine: PKIEngine, request: Request) -> Response | None:
    """Return an issuer's complete CRL as PEM in a JSON response."""
    return _describe_issuer_crl(request, _load_complete_crl(engine, request))


async def read_issuer_delta_json(engine: PKIEngine, request: Request) -> Response | None:
    """Return an issuer's delta CRL as PEM in a JSON response."""
    return _describe_issuer_crl(request, await _load_delta(engine, request))


def _describe_issuer_crl(request: Request, der: bytes) -> Response:
    """Build the JSON response with an issuer's CRL. Raise NotFound if there is no CRL.

    `vault pki health-check` skips an issuer after a 404, but fails on empty PEM.
    """
    if not der:
        raise NotFound(
            f"unable to find CRL for issuer: {request.fields['issuer_ref'][:64]}; "
            "the issuer must have a key and the crl-signing usage"
        )
    return Response(data={"crl": _encode_pem(der).decode()})


def _encode_pem(der: bytes) -> bytes:
    return encode_pem(CRL_PEM_LABEL, der).encode() if der else b""


def _serve_complete_crl(engine: PKIEngine, request: Request, content_type: str) -> Response:
    ca_id = _resolve_ca_id(engine, request)
    manifest = load_crl_manifest(engine, ca_id) if ca_id else None
    version = ca_id, 0 if manifest is None else manifest.number

    def build_response() -> EncodedResponse:
        cached = engine.encoded_crls.get((ca_id, content_type))
        if cached is not None and cached[0] == manifest:  # requests need no token, so all of them share one copy
            return EncodedResponse(200, cached[1], content_type)
        response = _build_raw_response(_load_complete_crl(engine, request), content_type)
        if response.body:
            engine.encoded_crls[ca_id, content_type] = manifest, response.body
        return response

    return build_conditional_response(engine, request, version, build_response)


async def _serve_delta(engine: PKIEngine, request: Request, content_type: str) -> Response:
    ca_id = _resolve_ca_id(engine, request)
    delta = await get_or_sign_delta_crl(engine, ca_id)
    number, der = (0, b"") if delta is None else (delta.number, delta.der)
    return build_conditional_response(engine, request, (ca_id, number), lambda: _build_raw_response(der, content_type))


def _build_raw_response(der: bytes, content_type: str) -> EncodedResponse:
    return EncodedResponse(
        200 if der else 204, _encode_pem(der) if content_type == PEM_CONTENT_TYPE else der, content_type
    )


def _build_json_response(der: bytes) -> Response:
    return Response(
        data={"certificate": _encode_pem(der).decode(), "revocation_time": 0, "revocation_time_rfc3339": ""}
    )


# --- settings


async def rotate(engine: PKIEngine, _request: Request) -> Response | None:
    """Rebuild all complete CRLs."""
    return await _rebuild_crls(engine, delta=False)


async def rotate_delta(engine: PKIEngine, _request: Request) -> Response | None:
    """Rebuild all delta CRLs."""
    if not engine.get_crl_config().enable_delta:
        return Response(
            data={"success": True},
            warnings=["requested rebuild of delta CRL when delta CRL is not enabled; this is a no-op"],
        )
    return await _rebuild_crls(engine, delta=True)


async def _rebuild_crls(engine: PKIEngine, *, delta: bool) -> Response:
    """Rebuild the CRLs of all CAs. If an external key cannot sign, rebuild the other CRLs before raising its error."""
    response = Response(data={"success": True})
    errors: list[RequestError] = []
    for ca_id, issuer in map_cas_to_issuers(engine).items():
        if find_revocation_signer(engine, ca_id) is None:
            response.warn(f"no issuer of {issuer.certificate.subject} has both a key and the crl-signing usage")
        elif error := await catch_external_key_error(
            engine, ca_id, (publish_delta_crl if delta else publish_crl)(engine, ca_id)
        ):
            errors.append(error)
    if errors:
        raise errors[0]
    return response


async def read_config(engine: PKIEngine, _request: Request) -> Response | None:
    """Return the CRL configuration."""
    return Response(data=records.describe_record(engine.get_crl_config()))


async def write_config(engine: PKIEngine, request: Request) -> Response | None:
    """Update the CRL settings that the request provides, and rebuild the CRLs if the change affects them."""
    before = engine.get_crl_config()
    after = await CRL_CONFIG.update_from_request(engine, request, _update_crl_config)
    reasons = dict(_IGNORED_SETTINGS)
    if after.max_crl_entries == DEFAULT_CRL_CONFIG.max_crl_entries:
        del reasons["max_crl_entries"]
    warnings = list_ignored_setting_warnings(request, after, reasons)
    response = Response(data=records.describe_record(after), warnings=warnings)
    if after.needs_rebuild_after(before):
        try:
            response.warnings += (await _rebuild_crls(engine, delta=False)).warnings
        except RequestError as error:
            response.warn(f"The settings are stored, but a CRL was not rebuilt; read crl/rotate later: {error}")
    return response


def _update_crl_config(before: CRLConfig | None, request: Request) -> CRLConfig:
    before = before or DEFAULT_CRL_CONFIG
    changes = {
        name: getattr(DEFAULT_CRL_CONFIG, name) for name in _FIELDS_RESET_IF_EMPTY if request.fields.get(name) == ""
    }
    limit = request.get("max_crl_entries", 0)  # as in Vault, invalid values leave the setting unchanged
    changes["max_crl_entries"] = limit if limit > 0 or limit == -1 else before.max_crl_entries
    return validate_crl_config(apply_request_fields(before, request, **changes))


def validate_crl_config(config: CRLConfig) -> CRLConfig:
    """Validate the CRL configuration and return it. Raises BadRequest."""
    seconds = {
        name: _parse_seconds(name, getattr(config, name))
        for name in ("expiry", "ocsp_expiry", "auto_rebuild_grace_period", "delta_rebuild_interval")
    }
    if seconds["expiry"] < 1:
        raise BadRequest("expiry must be at least a second")
    if config.auto_rebuild and seconds["auto_rebuild_grace_period"] >= seconds["expiry"]:
        raise BadRequest(
            f"CRL auto-rebuilding grace period ({config.auto_rebuild_grace_period}) must be strictly shorter than CRL "
            f"expiry ({config.expiry}) value when auto-rebuilding of CRLs is enabled"
        )
    if config.enable_delta and seconds["delta_rebuild_interval"] >= seconds["expiry"]:
        raise BadRequest(
            f"CRL delta rebuild window ({config.delta_rebuild_interval}) must be strictly shorter than CRL expiry "
            f"({config.expiry}) value when delta CRLs are enabled"
        )
    if config.enable_delta and not config.auto_rebuild:
        raise BadRequest(
            "Delta CRLs cannot be enabled when auto rebuilding is disabled as the complete CRL is always regenerated!"
        )
    return config


def _parse_seconds(name: str, text: str) -> float:
    try:
        seconds = parse_duration(text)
    except DurationInvalid as error:
        raise BadRequest(f"given {name} could not be decoded: {error}") from None
    if seconds < 0:
        raise BadRequest(f"{name} must be greater than or equal to 0 got: {text}")
    return seconds


_FIELDS_RESET_IF_EMPTY: Final = ("expiry", "delta_rebuild_interval")
_SHARED_CRL_REASON: Final = "all nodes of a cluster share one CRL, and there is no performance replication"
_IGNORED_SETTINGS: Final = {
    "max_crl_entries": "CRLs are stored in chunks, so their size is unlimited and never blocks a revocation",
    **dict.fromkeys(("cross_cluster_revocation", "unified_crl", "unified_crl_on_existing_paths"), _SHARED_CRL_REASON),
}
_CONFIG_FIELDS: Final[dict[str, Field]] = {
    "expiry": Text("Validity period of a CRL."),
    "disable": Bool("Whether CRLs are disabled, which publishes them empty."),
    "auto_rebuild": Bool("Whether to rebuild CRLs periodically instead of on each revocation."),
    "auto_rebuild_grace_period": Text("How long before its expiry a CRL is rebuilt."),
    "enable_delta": Bool("Whether to build delta CRLs."),
    "delta_rebuild_interval": Text("Interval between delta CRL rebuilds."),
    "allow_expired_cert_revocation": Bool("Whether expired certificates can be revoked."),
    "ocsp_disable": Bool("Whether the OCSP responder is disabled."),
    "ocsp_expiry": Text("Validity period of an OCSP response."),
    **{
        name: (Int if name == "max_crl_entries" else Bool)(f"Stored, but has no effect: {reason}.")
        for name, reason in _IGNORED_SETTINGS.items()
    },
}


def _build_paths() -> Iterable[Path]:
    issuer_fields: dict[str, Any] = {
        "issuer_ref": Text("`default`, or the issuer's id or name.", values_from="issuers", label="Issuer")
    }
    complete_handlers: dict[str, Handler] = {"": read_der, "/pem": read_pem}
    delta_handlers: dict[str, Handler] = {"": read_delta_der, "/pem": read_delta_pem}
    for prefix, fields in (("", {}), ("issuer/{issuer_ref}/", issuer_fields)):
        for crl_path in ("crl", "unified-crl"):
            for delta_segment, handlers in (("", complete_handlers), ("/delta", delta_handlers)):
                # As in Vault, an issuer's bare CRL path returns JSON, while the mount's returns DER.
                issuer_handlers = (
                    {"": read_issuer_json if delta_segment == "" else read_issuer_delta_json, "/der": handlers[""]}
                    if prefix
                    else {}
                )
                for suffix, handler in {**handlers, **issuer_handlers}.items():
                    yield Path(
                        f"{prefix}{crl_path}{delta_segment}{suffix}",
                        fields=fields,
                        read=handler,
                        unauthenticated=True,
                        help="Fetch a CRL.",
                    )
    for name, json_handler, raw_handlers in (
        ("crl", read_json, complete_handlers),
        ("delta-crl", read_delta_json, delta_handlers),
    ):
        for suffix, handler in {"": json_handler, "/raw": raw_handlers[""], "/raw/pem": raw_handlers["/pem"]}.items():
            yield Path(f"cert/{name}{suffix}", read=handler, unauthenticated=True, help="Read a CRL.")


PATHS = (
    Path("crl/rotate", read=rotate, side_effects=True, read_exposure=Exposure.NOTHING, help="Rebuild the CRLs."),
    Path(
        "crl/rotate-delta",
        read=rotate_delta,
        side_effects=True,
        read_exposure=Exposure.NOTHING,
        help="Rebuild the delta CRLs.",
    ),
    Path(
        "config/crl",
        fields=_CONFIG_FIELDS,
        read=read_config,
        update=write_config,
        help="Configure CRLs and OCSP.",
        title="Revocation settings",
        form_sections={"Rebuilding": "auto_* *delta*", "OCSP": "ocsp_*"},
    ),
    *_build_paths(),
)
