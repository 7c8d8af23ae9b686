"""The keys of the cloud providers of `auto_join`, with go-discover's names and defaults. No I/O."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Final

from strongroom_node.sdk.errors import BadRequest

_PRINTABLE_KEY: Final = re.compile(r"[a-z_-]{1,32}")
"""Any other unknown key may be part of a credential that lacks its quotes."""


@dataclass(frozen=True, slots=True)
class AWSQuery:
    """The EC2 instances or ECS tasks that have a tag."""

    tag_key: str = ""
    tag_value: str = ""
    region: str = ""
    addr_type: str = "private_v4"
    service: str = "ec2"
    ecs_cluster: str = ""
    ecs_family: str = ""
    endpoint: str = field(default="", repr=False)
    access_key_id: str = field(default="", repr=False)
    secret_access_key: str = field(default="", repr=False)
    session_token: str = field(default="", repr=False)

    def __post_init__(self) -> None:
        """Raise BadRequest if the query could never find a node."""
        from strongroom_node.sdk.cloud.aws.partitions import REGION  # noqa: PLC0415 -- most nodes load no cloud code

        if not self.tag_key:
            raise BadRequest("the aws provider of auto_join needs tag_key and tag_value")
        if self.region and not re.fullmatch(REGION, self.region):  # it becomes part of a host name
            raise BadRequest("region in auto_join must be an AWS region, such as eu-west-1")

    @property
    def has_keys(self) -> bool:
        """Return whether the query's own keys replace the machine's identity."""
        return bool(self.access_key_id and self.secret_access_key)


@dataclass(frozen=True, slots=True)
class AzureQuery:
    """The network interfaces that have a tag, or those of a scale set."""

    subscription_id: str = ""
    tag_name: str = ""
    tag_value: str = ""
    resource_group: str = ""
    vm_scale_set: str = ""
    tenant_id: str = ""
    client_id: str = ""
    secret_access_key: str = field(default="", repr=False)

    def __post_init__(self) -> None:
        """Raise BadRequest unless exactly one of the two selections is set."""
        tag = (self.tag_name, self.tag_value)
        scale_set = (self.resource_group, self.vm_scale_set)
        if not ((all(tag) and not any(scale_set)) or (all(scale_set) and not any(tag))):
            raise BadRequest(
                "the azure provider of auto_join needs either tag_name and tag_value, or resource_group and"
                " vm_scale_set"
            )


@dataclass(frozen=True, slots=True)
class GCEQuery:
    """The Compute Engine instances that have a network tag, a label, or both."""

    tag_value: str = ""
    label_key: str = ""
    label_value: str = ""
    project_name: str = ""
    zone_pattern: str = ""
    credentials_file: str = field(default="", repr=False)

    def __post_init__(self) -> None:
        """Raise BadRequest if the selection is incomplete, or the pattern invalid."""
        if not (self.tag_value or self.label_key) or bool(self.label_key) != bool(self.label_value):
            raise BadRequest("the gce provider of auto_join needs tag_value, or both label_key and label_value")
        self.includes_zone("")

    def includes_zone(self, zone: str) -> bool:
        """Return whether the pattern matches a whole zone name, which may be the last segment of a URL."""
        if not self.zone_pattern:
            return True
        import re2  # noqa: PLC0415 -- most nodes never load it

        options = re2.Options()
        options.log_errors = False
        try:
            # Vault passes the pattern to a filter of Google's API, which allows quotes around it.
            return re2.fullmatch(self.zone_pattern.strip("'\""), zone.rpartition("/")[2], options) is not None
        except re2.error, UnicodeError:
            raise BadRequest("zone_pattern in auto_join is not a valid RE2 expression") from None


CloudQuery = AWSQuery | AzureQuery | GCEQuery
QUERY_TYPES: Final[Mapping[str, type[CloudQuery]]] = {"aws": AWSQuery, "azure": AzureQuery, "gce": GCEQuery}


def build_cloud_query(provider: str, pairs: Mapping[str, str]) -> tuple[CloudQuery, list[str]]:
    """Return a query, and a warning for each key that go-discover would ignore. Raises BadRequest."""
    query_type = QUERY_TYPES[provider]
    keys = [query_field.name for query_field in fields(query_type)]
    query = query_type(**{key: pairs[key] for key in keys if pairs.get(key)})
    warnings = [
        f"{key if _PRINTABLE_KEY.fullmatch(key) else 'a key'} in auto_join has no effect: the {provider} provider"
        f" uses {', '.join(keys)}"
        for key in pairs
        if key not in keys
    ]
    return query, warnings + (_list_aws_warnings(query) if isinstance(query, AWSQuery) else [])


def _list_aws_warnings(query: AWSQuery) -> list[str]:
    warnings = []
    address_types = ["private_v4"] if query.service == "ecs" else ["private_v4", "public_v4", "public_v6"]
    if query.addr_type not in address_types:
        warnings.append(f"addr_type in auto_join is not {' or '.join(address_types)}, so private_v4 is used")
    if query.service not in {"ec2", "ecs"}:
        warnings.append("service in auto_join is not ec2 or ecs, so ec2 is used")
    if query.service != "ecs" and (query.ecs_cluster or query.ecs_family):
        warnings.append("ecs_cluster and ecs_family in auto_join have no effect without service=ecs")
    if not query.has_keys and (query.access_key_id or query.secret_access_key or query.session_token):
        warnings.append("auto_join lacks access_key_id or secret_access_key, so the machine's credentials are used")
    return warnings
