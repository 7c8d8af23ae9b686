"""Configure the address of the Kubernetes API and the credentials for it."""

from typing import Any, Final

from msgspec.structs import replace

from strongroom_client.common.urls import is_https
from strongroom_node.engines.kubernetes.engine import CONFIG, Config, KubernetesSecretsEngine
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Text
from strongroom_node.sdk.internal.recipients import Recipient, require_sudo_for_new_recipients
from strongroom_node.sdk.internal.unused_certificates import reject_certificates_without_tls
from strongroom_node.sdk.kubernetes.client import build_base_url
from strongroom_node.sdk.kubernetes.pod import SERVICE_HOST, read_pod_ca
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import RecordCheck, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_FIELDS: Final = {
    "kubernetes_host": Text("Host, host:port or URL of the API. Default: the cluster of this node's pod."),
    "kubernetes_ca_cert": Text(
        "CA certificates of the API, in PEM. Default: the pod's CA, else the system's.", syntax="file"
    ),
    "service_account_jwt": Text(
        "JWT that the engine uses to call the Kubernetes API. Default: the pod's service account token.", secret=True
    ),
    "disable_local_ca_jwt": Bool("Never use the token and certificates of the pod this node runs in."),
}


def _describe_config(config: Config) -> dict[str, Any]:
    return {name: getattr(config, name) for name, field in _FIELDS.items() if not field.secret}


def update_config(before: Config | None, request: Request) -> Config:
    """Return the configuration updated with the request's fields. Raises BadRequest."""
    config = apply_request_fields(before or Config(), request)
    if config.kubernetes_host:
        build_base_url(config.kubernetes_host)
    token = config.service_account_jwt.strip()
    if not (token.isascii() and token.isprintable()):
        raise BadRequest("service_account_jwt must be one line of ASCII characters")
    if request.has("service_account_jwt"):
        # `jwt_host` records the host for which the JWT was provided, so that the JWT is not sent to another host.
        return replace(config, jwt_host=config.kubernetes_host)
    if before is not None and token:
        recipients = [_build_recipient(config)]
        require_sudo_for_new_recipients(request, [_build_recipient(before)], recipients, "service_account_jwt")
    return config


def _build_recipient(config: Config) -> Recipient:
    """Return the only recipient of the stored JWT. Without a host, that is the API of the node's pod."""
    default_ca = "" if config.disable_local_ca_jwt else read_pod_ca()
    url = build_base_url(config.jwt_host or SERVICE_HOST)
    return Recipient.from_url(url, config.kubernetes_ca_cert or default_ca)


def _require_tls_for_ca(config: Config) -> None:
    if not is_https(build_base_url(config.kubernetes_host or SERVICE_HOST)):
        reject_certificates_without_tls("use https in kubernetes_host", kubernetes_ca_cert=config.kubernetes_ca_cert)


async def _write(engine: KubernetesSecretsEngine, request: Request) -> Response | None:
    """Update the provided fields, without testing them against the API."""
    await CONFIG.update_from_request(engine, request, RECORD_CHECK.wrap_builder(update_config))
    await engine.system.retry_revocations()
    return None


async def _check_environment(engine: KubernetesSecretsEngine, _request: Request) -> Response | None:
    engine.find_pod_host()
    return Response(status=204)


RECORD_CHECK: Final = RecordCheck("config", CONFIG, _require_tls_for_ca)

PATHS = (
    *CONFIG.paths(
        "config",
        fields=_FIELDS,
        describe=_describe_config,
        write=_write,
        delete=CONFIG.delete,
        allowed_during_takeover_hold=True,
        keeps_omitted_fields=True,
        help="Configure the connection to the Kubernetes API.",
    ),
    Path(
        "check",
        read=_check_environment,
        help="Check that this node's environment has the address of a Kubernetes API.",
        title="Environment check",
    ),
)
