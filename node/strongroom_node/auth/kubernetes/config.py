"""Configure the address of the Kubernetes API and the credentials for it."""

from typing import Any, Final

from strongroom_node.auth.kubernetes.account import load_public_key
from strongroom_node.auth.kubernetes.engine import CONFIG, Config
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, StringList, Text
from strongroom_node.sdk.internal.recipients import Recipient, require_sudo_for_new_recipients
from strongroom_node.sdk.kubernetes.client import build_base_url
from strongroom_node.sdk.kubernetes.pod import has_pod_token, is_pod_api
from strongroom_node.sdk.request import Request

PEM_KEYS_MAX: Final = 32
"""Maximum number of `pem_keys`. A login may try them all; a cluster signs with one, or two during a rotation."""


def _describe_config(config: Config) -> dict[str, Any]:
    """Return the configuration without the token reviewer JWT."""
    return {
        "kubernetes_host": config.host,
        "kubernetes_ca_cert": config.ca_cert,
        "pem_keys": list(config.pem_keys),
        "issuer": config.issuer,
        "disable_iss_validation": not config.validate_issuer,
        "disable_local_ca_jwt": not config.allow_local_ca_jwt,
        "token_reviewer_jwt_set": bool(config.token_reviewer_jwt),
        "use_annotations_as_alias_metadata": config.use_annotations,
    }


def build_config(_old_config: Config | None, request: Request) -> Config:
    """Build a complete new configuration, or raise BadRequest. As in Vault, omitted fields revert to defaults."""
    host, pem_keys = request.get("kubernetes_host", ""), request.get("pem_keys", [])
    if not host:
        raise BadRequest("no host provided")
    build_base_url(host)
    if len(pem_keys) > PEM_KEYS_MAX:
        raise BadRequest(f"pem_keys can have at most {PEM_KEYS_MAX} keys")
    for pem in pem_keys:
        try:
            load_public_key(pem)
        except ValueError as error:
            raise BadRequest("data does not contain any valid public keys") from error
    return Config(
        host=host,
        ca_cert=request.get("kubernetes_ca_cert", ""),
        token_reviewer_jwt=request.get("token_reviewer_jwt", ""),
        pem_keys=tuple(pem_keys),
        issuer=request.get("issuer", ""),
        validate_issuer=not request.get("disable_iss_validation", True),
        allow_local_ca_jwt=not request.get("disable_local_ca_jwt", False),
        use_annotations=request.get("use_annotations_as_alias_metadata", False),
    )


def _build_checked_config(before: Config | None, request: Request) -> Config:
    config = build_config(before, request)
    if request.resolved_namespace.is_root and has_pod_token():
        require_sudo_for_new_recipients(
            request,
            [] if before is None else _list_pod_token_recipients(before),
            _list_pod_token_recipients(config),
            "the token of the node's pod",
            "set token_reviewer_jwt or disable_local_ca_jwt=true",
        )
    return config


def _list_pod_token_recipients(config: Config) -> list[Recipient]:
    """Return the server that receives the token of the node's pod, unless it is the pod's own API."""
    url = build_base_url(config.host)
    if config.token_reviewer_jwt.strip() or not config.allow_local_ca_jwt or is_pod_api(url, config.ca_cert):
        return []
    return [Recipient.from_url(url, config.ca_cert)]


PATHS = CONFIG.paths(
    "config",
    fields={
        "kubernetes_host": Text("Host, host:port or URL of the cluster's API.", required=True),
        "kubernetes_ca_cert": Text(
            "CA certificates of the API, in PEM. Default: the local pod's CA, or the system CAs.",
            common=True,
            syntax="file",
        ),
        "token_reviewer_jwt": Text(
            "Token for the TokenReview API. Default: the local pod's token, or the login JWT.", secret=True
        ),
        "pem_keys": StringList("Public keys or certificates in PEM; one of them must have signed a token."),
        "issuer": Text("Issuer that tokens must have.", deprecated=True),
        "disable_iss_validation": Bool("Accept tokens from any issuer.", default=True, deprecated=True),
        "disable_local_ca_jwt": Bool("Never use the token and certificates of the pod this node runs in."),
        "use_annotations_as_alias_metadata": Bool(
            "Copy a service account's vault.hashicorp.com/alias-metadata-* annotations to its alias."
        ),
    },
    describe=_describe_config,
    build_record=_build_checked_config,
    # A read response cannot be written back, because it lacks the reviewer token. As in Vault, a write that omits the
    # token removes it.
    setting=False,
    help="Configure the connection to the Kubernetes API.",
)
