"""Keep signed requests, which carry a session token and can be replayed, from following a new endpoint."""

import re
from typing import Final, NamedTuple

from strongroom_node.sdk.cloud.aws.client import build_endpoint_url
from strongroom_node.sdk.cloud.aws.partitions import REGION, find_region_partition
from strongroom_node.sdk.internal.recipients import Recipient, require_sudo_for_new_recipients
from strongroom_node.sdk.request import Request

_SERVICE_URL: Final = re.compile(
    rf"https://(?:vpce-[a-z0-9-]+\.)?(?:ec2|iam|kms|sts)(?:-fips)?(?:\.(?P<region>{REGION})|\.us-gov|\.global)?"
    r"(?:\.vpce)?\.(?P<domain>[a-z0-9.-]+)(?::443)?/?"
)
"""Matches a service's public and VPC endpoints. Other hosts below `amazonaws.com` may belong to any AWS customer."""


class SigningTargets(NamedTuple):
    """The settings that decide where a mount sends signed requests. Without `access_key`, the node's identity signs."""

    access_key: str = ""
    endpoints: tuple[str, ...] = ()
    regions: tuple[str, ...] = ()


def protect_aws_credentials(request: Request, before: SigningTargets, after: SigningTargets) -> None:
    """Raise BadRequest if a write lets a new server outside AWS receive signatures of a key that the caller lacks."""
    previous_recipients = _list_recipients(before) if bool(before.access_key) == bool(after.access_key) else []
    recipients = _list_recipients(after)
    if not after.access_key and request.resolved_namespace.is_root:
        credential = "requests that the node's AWS identity signs"
        require_sudo_for_new_recipients(
            request, previous_recipients, recipients, credential, "set access_key and secret_key"
        )
    elif after.access_key and not request.get("secret_key"):
        credential = "requests that the stored secret_key signs"
        require_sudo_for_new_recipients(request, previous_recipients, recipients, credential, "provide secret_key too")


def _list_recipients(targets: SigningTargets) -> list[Recipient]:
    """Return the endpoints outside AWS. A malformed region counts as one, because it becomes part of a host name."""
    urls = (build_endpoint_url(endpoint).rstrip("/") for endpoint in targets.endpoints if endpoint)
    regions = (region for region in targets.regions if region and not re.fullmatch(REGION, region))
    return [*(Recipient(url) for url in urls if not _is_aws_service(url)), *map(Recipient, regions)]


def _is_aws_service(url: str) -> bool:
    match = _SERVICE_URL.fullmatch(url.lower())
    return match is not None and match["domain"] in {find_region_partition(match["region"] or "").domain, "api.aws"}
