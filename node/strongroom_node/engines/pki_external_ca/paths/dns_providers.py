"""Manage the DNS providers: `config/dns`."""

import re
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca import names
from strongroom_node.engines.pki_external_ca.dns.client import ProviderConfig
from strongroom_node.engines.pki_external_ca.dns.providers import RFC2136_PROVIDERS, ROUTE53_PROVIDERS
from strongroom_node.engines.pki_external_ca.dns.rfc2136 import TSIG_ALGORITHMS, RFC2136Config
from strongroom_node.engines.pki_external_ca.dns.route53 import ID_PATTERN, Route53Config
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine
from strongroom_node.sdk.cloud.aws.partitions import REGION
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, Field, Ignored, Text
from strongroom_node.sdk.parsing.durations import format_duration
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.records import Records, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

TTL_SECONDS_MAX: Final = 86400
_SECRET_FIELDS: Final = ("tsig_secret", "secret_access_key")
_KEY_NAME: Final = re.compile(r"(?=.{1,254}\Z)[\w-]{1,63}(?:\.[\w-]{1,63})*\.?", re.ASCII)


def _apply_request[Config: ProviderConfig](before: Config, request: Request, now: float) -> Config:
    """Apply a request, without the white space and byte order marks that files add. Raises BadRequest."""
    texts = {name: text.strip("\ufeff \t\r\n") for name, text in request.fields.items() if isinstance(text, str)}
    changes = {name: text for name, text in texts.items() if name in before.__struct_fields__}
    config = apply_request_fields(before, request, **changes, created=before.created or now, updated=now)
    if not config.identifiers:
        raise BadRequest("identifiers must list the names for which this provider may write, such as *.example.com")
    if config.ttl > TTL_SECONDS_MAX:
        raise BadRequest("ttl must be at most 24 hours")
    patterns = (text if text == "*" else names.normalize_name(text) for text in config.identifiers)
    return replace(config, identifiers=tuple(patterns))


def _require_secret_again[Config: ProviderConfig](
    before: Config, config: Config, request: Request, secret: str, *fields: str
) -> None:
    """Raise BadRequest if a request directs a stored secret elsewhere without knowing it."""
    changed_fields = [name for name in fields if getattr(before, name) != getattr(config, name)]
    if changed_fields and getattr(before, secret) and not request.has(secret):
        raise BadRequest(
            f"{changed_fields[0]} has changed: provide {secret} again, "
            "because the stored one is never used for a different destination"
        )


def _build_rfc2136(engine: ExternalCAEngine, before: RFC2136Config | None, request: Request) -> RFC2136Config:
    before = before or RFC2136Config()
    config = _apply_request(before, request, engine.system.now())
    config = replace(config, tsig_algorithm=config.tsig_algorithm.lower().removesuffix(".") or TSIG_ALGORITHMS[0])
    try:
        config.split_address()
    except ValueError:
        raise BadRequest("nameserver must be a host with an optional port, such as 192.0.2.1:53") from None
    _require_secret_again(before, config, request, "tsig_secret", "nameserver")
    if config.tsig_algorithm not in TSIG_ALGORITHMS:
        raise BadRequest(f"tsig_algorithm must be one of {', '.join(TSIG_ALGORITHMS)}")
    if not config.tsig_key_name and not config.tsig_secret:
        engine.system.require_host_identity("set tsig_key_name and tsig_secret")  # the server trusts our address
        return config
    if not _KEY_NAME.fullmatch(config.tsig_key_name):
        raise BadRequest("tsig_key_name must be the DNS name of the key")
    try:
        is_secret_valid = bool(decode_base64(config.tsig_secret))
    except Base64Invalid:
        is_secret_valid = False
    if not is_secret_valid:
        raise BadRequest("tsig_secret must be the key's secret in base64")
    return config


def _build_route53(engine: ExternalCAEngine, before: Route53Config | None, request: Request) -> Route53Config:
    before = before or Route53Config()
    config = _apply_request(before, request, engine.system.now())
    config = replace(config, region=config.region or Route53Config().region)
    destination_fields = ("access_key_id", "hosted_zone_id", "region", "assume_role_arn")
    _require_secret_again(before, config, request, "secret_access_key", *destination_fields)
    if not re.fullmatch(REGION, config.region):
        raise BadRequest("region must be an AWS region, such as us-east-1")
    if config.hosted_zone_id and not ID_PATTERN.fullmatch(config.hosted_zone_id):
        raise BadRequest("hosted_zone_id must be the ID of a hosted zone, such as Z1D633PJN98FT9")
    if not config.access_key_id and not config.secret_access_key:
        engine.system.require_host_identity("set access_key_id and secret_access_key")
    elif not (re.fullmatch(r"\w+", config.access_key_id, re.ASCII) and config.secret_access_key):
        raise BadRequest("access_key_id and secret_access_key must be set together, to one access key")
    return config


def _describe_provider(config: ProviderConfig) -> dict[str, Any]:
    data = {name: value for name, value in msgspec.structs.asdict(config).items() if name not in _SECRET_FIELDS}
    dates = {"creation_date": data.pop("created"), "last_updated_date": data.pop("updated")}
    return data | {"ttl": format_duration(config.ttl)} | {name: format_rfc3339(time) for name, time in dates.items()}


def _declare_provider[Config: ProviderConfig](
    provider_type: str,
    title: str,
    records: Records[Config],
    build_config: Callable[[ExternalCAEngine, Config | None, Request], Config],
    fields: Mapping[str, Field],
) -> tuple[Path, ...]:
    async def read(engine: ExternalCAEngine, request: Request) -> Response | None:
        config = records.find(engine, request)
        return None if config is None else Response(data={"name": records.key(request), **_describe_provider(config)})

    async def write(engine: ExternalCAEngine, request: Request) -> Response:
        config = await records.update_from_request(engine, request, partial(build_config, engine))
        return Response(data={"name": records.key(request), **_describe_provider(config)})

    return records.paths(
        f"config/dns/{provider_type}/{{name}}",
        fields={
            "name": Text("Name of the provider."),
            "identifiers": names.declare_identifiers(
                "Names whose challenges it fulfills, or the targets of their CNAMEs at _acme-challenge. "
                "*.example.com covers itself and all names below example.com."
            ),
            **fields,
            "ttl": Duration("TTL of the TXT records.", default=60),
        },
        read=read,
        write=write,
        describe=_describe_provider,
        response_fields={
            "ttl": Text("TTL of the TXT records."),
            "creation_date": Text("When the provider was created."),
            "last_updated_date": Text("When the provider was last changed."),
        },
        has_create=True,
        keeps_omitted_fields=True,
        allowed_during_takeover_hold=True,
        write_exposure=Exposure.NOTHING,
        help=f"Manage a DNS provider that fulfills challenges through {title}.",
        list_help=f"List the DNS providers for {title}.",
        title=f"{title} provider",
    )


def _declare_unsupported(provider_type: str) -> Path:
    async def reject(_engine: ExternalCAEngine, _request: Request) -> Response:
        raise BadRequest(
            f"the DNS provider {provider_type} is not supported: use rfc2136 or aws-route53, "
            "or fulfill the challenges yourself"
        )

    return Path(
        f"config/dns/{provider_type}/{{name}}",
        fields={"name": Text("Name of the provider.")},
        update=reject,
        accepts_any_fields=True,
        ui_hidden=True,
        write_exposure=Exposure.NOTHING,
        help=f"Reject the DNS provider {provider_type}, which is not supported.",
    )


_RFC2136_FIELDS: Final[dict[str, Field]] = {
    "nameserver": Text("The zone's primary name server, as host or host:port.", max_length=300, required=True),
    "tsig_key_name": Text("Name of the TSIG key.", max_length=300, common=True),
    "tsig_secret": Text("Secret of the TSIG key, in base64.", max_length=1024, secret=True, common=True),
    "tsig_algorithm": Text("Algorithm of the TSIG key.", default=TSIG_ALGORITHMS[0], options=TSIG_ALGORITHMS),
}
_ROUTE53_FIELDS: Final[dict[str, Field]] = {
    "hosted_zone_id": Text("ID of the hosted zone. Default: the name's public zone.", max_length=128, common=True),
    "region": Text("Region that selects the partition and the STS endpoint.", default="us-east-1", max_length=64),
    "access_key_id": Text("Access key ID. Default: the node's own credentials.", max_length=256, common=True),
    "secret_access_key": Text("Secret access key.", max_length=256, secret=True, common=True),
    "assume_role_arn": Text("ARN of a role to assume.", max_length=2048),
    "external_id": Text("External ID that the role demands.", max_length=1224),
    "nameserver": Ignored("Route 53 itself reports when its name servers have a record.", default=""),
}

PATHS: Final = (
    *_declare_provider("rfc2136", "RFC 2136", RFC2136_PROVIDERS, _build_rfc2136, _RFC2136_FIELDS),
    *_declare_provider("aws-route53", "Route 53", ROUTE53_PROVIDERS, _build_route53, _ROUTE53_FIELDS),
    _declare_unsupported("azure-dns"),
    _declare_unsupported("google-cloud-dns"),
)
