"""`sys/config/*`: CORS, custom UI headers, audited request headers, and the running configuration."""

from typing import TYPE_CHECKING, Any

from strongroom_node.sdk.errors import BadRequest, NotFound, format_multierror
from strongroom_node.sdk.fields import Bool, CasePreservingName, StringList, Text
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_top_level_response, listing
from strongroom_node.sdk.treatment import OnSecondary

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

CORS_HEADERS = (
    "Content-Type",
    "Authorization",
    "X-Vault-Token",
    "X-Vault-MFA",
    "X-Vault-No-Request-Forwarding",
    "X-Vault-Wrap-Format",
    "X-Vault-Wrap-TTL",
    "X-Requested-With",
    "X-Vault-AWS-IAM-Server-ID",
    "X-Vault-Policy-Override",
)
"""Headers allowed in every CORS request, in addition to those that the operator configures."""


async def read_cors(engine: SystemEngine, _request: Request) -> Response:
    """Return the CORS settings."""
    cors_settings = engine.components.settings.read("cors")
    if not cors_settings.get("enabled"):
        return build_top_level_response({"enabled": False})
    return build_top_level_response(cors_settings)


async def write_cors(engine: SystemEngine, request: Request) -> None:
    """Enable CORS for the given origins."""
    origins = request.get("allowed_origins") or []
    if not origins:
        raise BadRequest(format_multierror("at least one origin or the wildcard must be provided"))
    if "*" in origins and len(origins) > 1:
        raise BadRequest("to allow all origins the '*' must be the only value for allowed_origins")
    if "*" in origins and request.get("allow_credentials"):
        raise BadRequest(
            "allow_credentials requires explicit allowed_origins: with '*', any website could send credentials"
        )
    cors_settings = {
        "enabled": True,
        "allowed_origins": origins,
        "allowed_headers": [
            *CORS_HEADERS,
            *(name for name in request.get("allowed_headers") or [] if name not in CORS_HEADERS),
        ],
        "allow_credentials": bool(request.get("allow_credentials", False)),
    }
    await engine.components.settings.write("cors", cors_settings)


async def delete_cors(engine: SystemEngine, _request: Request) -> None:
    """Disable CORS."""
    await engine.components.settings.write("cors", {})


async def list_ui_headers(engine: SystemEngine, _request: Request) -> Response | None:
    """List the custom UI headers."""
    return listing(sorted(engine.components.settings.read("ui-headers")))


async def read_ui_header(engine: SystemEngine, request: Request) -> Response | None:
    """Return a custom UI header."""
    headers = engine.components.settings.read("ui-headers")
    values = next(
        (header_values for name, header_values in headers.items() if name.lower() == request.get("header").lower()),
        None,
    )
    if values is None:
        return None
    return Response(data={"values": values} if request.get("multivalue") else {"value": values[0]})


async def write_ui_header(engine: SystemEngine, request: Request) -> Response:
    """Set a custom UI header."""
    name, values = request.get("header"), request.get("values") or []
    validate_ui_header(name, values)
    await engine.components.settings.set("ui-headers", name, values)
    return Response()


def validate_ui_header(name: str, values: list[str]) -> None:
    """Raise BadRequest unless an operator may set this header on UI responses."""
    if not name or not values:
        raise BadRequest("header and values must be specified")
    if name.lower().startswith("x-vault-"):
        raise BadRequest("X-Vault headers cannot be set")
    if any(not value.isprintable() for value in [name, *values]) or ":" in name:
        raise BadRequest("header and values must be printable")


async def delete_ui_header(engine: SystemEngine, request: Request) -> None:
    """Delete a custom UI header."""
    await engine.components.settings.set("ui-headers", request.get("header"), None)


async def list_audited_headers(engine: SystemEngine, _request: Request) -> Response:
    """Return the request headers that are included in audit records."""
    return build_top_level_response({"headers": engine.components.settings.read("audited-headers")})


async def read_audited_header(engine: SystemEngine, request: Request) -> Response:
    """Return the settings of an audited request header."""
    name = request.get("header")
    setting: Any = engine.components.settings.read("audited-headers").get(name.lower())
    if setting is None:
        raise BadRequest("Could not find header in config")
    return build_top_level_response({name: setting})


async def write_audited_header(engine: SystemEngine, request: Request) -> None:
    """Enable auditing of a request header."""
    entry = {"hmac": bool(request.get("hmac", False))}
    await engine.components.settings.set("audited-headers", request.get("header").lower(), entry)


async def delete_audited_header(engine: SystemEngine, request: Request) -> None:
    """Disable auditing of a request header."""
    await engine.components.settings.set("audited-headers", request.get("header"), None)


async def read_sanitized_config(engine: SystemEngine, _request: Request) -> Response:
    """Return the server configuration without its secrets."""
    return Response(data=engine.components.config.sanitized)


async def reload_subsystem(engine: SystemEngine, request: Request) -> None:
    """Reload a subsystem's files."""
    if not await engine.core.host.reload(request.get("subsystem")):
        raise NotFound("unknown subsystem")


_HEADER = {"header": CasePreservingName("Name of the header.")}

PATHS = (
    Path(
        "config/cors",
        fields={
            "enable": Bool("Enable CORS."),
            "allowed_origins": StringList("Allowed origins, or `*`."),
            "allowed_headers": StringList("Additional request headers to allow."),
            "allow_credentials": Bool("Let browsers send credentials."),
        },
        read=read_cors,
        update=write_cors,
        delete=delete_cors,
        sudo=True,
        help="Configure CORS.",
    ),
    Path("config/ui/headers", list=list_ui_headers, sudo=True, help="List the custom UI headers."),
    Path(
        "config/ui/headers/{header}",
        fields={
            **_HEADER,
            "values": StringList("Values of the header."),
            "multivalue": Bool("Return all values.", query=True),
        },
        read=read_ui_header,
        update=write_ui_header,
        delete=delete_ui_header,
        sudo=True,
        help="Configure a custom header of UI responses.",
    ),
    Path(
        "config/auditing/request-headers",
        read=list_audited_headers,
        sudo=True,
        help="List the audited request headers.",
    ),
    Path(
        "config/auditing/request-headers/{header}",
        fields={**_HEADER, "hmac": Bool("Show the value as an HMAC only.", default=False)},
        read=read_audited_header,
        update=write_audited_header,
        delete=delete_audited_header,
        sudo=True,
        help="Configure a request header to include in audit records.",
    ),
    Path(
        "config/state/sanitized",
        read=read_sanitized_config,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL,
        help="Show the configuration of this node without secrets.",
    ),
    Path(
        "config/reload/{subsystem}",
        fields={"subsystem": Text("Subsystem to reload, such as license.")},
        update=reload_subsystem,
        sudo=True,
        where=Where.LOCAL,
        help="Reload a subsystem's configuration.",
    ),
)
