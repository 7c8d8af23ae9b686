"""Parse the resource names in bindings, and find the API of each resource's IAM policy.

A name is a self-link, a full name (`//pubsub.googleapis.com/projects/p/topics/t`) or a relative name
(`projects/p/topics/t`). The host of a call always comes from our tables of resource types and regional hosts, never
from the name.

Source: https://cloud.google.com/iam/docs/full-resource-names
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from importlib.resources import files
from typing import Final, NamedTuple
from urllib.parse import unquote

from strongroom_node.sdk.cloud.gcp.client import build_api_url
from strongroom_node.sdk.errors import BadRequest

NAME_CHARACTERS_MAX: Final = 2048
"""Maximum length of a resource name; enough for a bucket and an object name of up to 1,024 bytes."""

_FULL_NAME: Final = re.compile(r"//(?P<service>[a-z0-9-]+)\.googleapis\.com/(?P<path>.+)")
_SELF_LINK: Final = re.compile(
    r"https?://(?:[a-z0-9-]+-)?(?P<host>[a-z0-9]+)(?:\.[a-z0-9-]+\.rep)?\.googleapis\.com/"
    r"(?:(?P<service>[a-z]+)/)??(?:v[0-9]\w*|alpha|beta)/(?P<path>.+)"
)
_STORAGE_COLLECTIONS: Final = {"buckets": "b", "objects": "o"}


class ResourceType(NamedTuple):
    """One line of `resource_types.txt`. In `pattern`, `*` matches an ID.

    `prefix` is the API's path prefix. The other fields describe the `getIamPolicy` call: its HTTP method, the separator
    between the resource's URL and the call's name, and how the policy version is requested.
    """

    service: str
    pattern: str
    prefix: str
    method: str
    separator: str
    version_parameter: str


DATASET: Final = ResourceType("bigquery", "projects/*/datasets/*", "bigquery/v2", "GET", "", "accessPolicyVersion")
_SPECIAL_TYPES: Final = (
    DATASET,
    *(
        ResourceType("storage", pattern, "storage/v1", "GET", "/", "optionsRequestedPolicyVersion")
        for pattern in ("b/*", "b/*/managedFolders/*")
    ),
    ResourceType("storage", "b/*/o/*", "storage/v1", "GET", "/", "none"),
)


class Resource(NamedTuple):
    """A resource's type, and the segments of its relative name."""

    type: ResourceType
    segments: tuple[str, ...]

    @property
    def canonical_name(self) -> str:
        """Return the full name, which is the same for every way to write the resource."""
        return build_api_url(f"//{self.type.service}.googleapis.com", *self.segments)

    @property
    def url(self) -> str:
        """Return the resource's URL in its API, at its region's host if the service needs that."""
        service = self.type.service
        is_regional = self.type.pattern.startswith(("projects/*/locations/*", "projects/*/regions/*"))
        host = _load_regional_hosts().get((service, self.segments[3]), service) if is_regional else service
        return build_api_url(f"https://{host}.googleapis.com/{self.type.prefix}", *self.segments)


def _read_table(name: str) -> list[list[str]]:
    lines = files(__package__).joinpath(name).read_text(encoding="ascii").splitlines()
    return [line.split() for line in lines if not line.startswith("#")]


@cache
def _load_regional_hosts() -> dict[tuple[str, str], str]:
    """Return the hosts below `googleapis.com`, by service and location."""
    return {(service, location): host for service, location, host in _read_table("regional_hosts.txt")}


@cache
def list_resource_types() -> tuple[ResourceType, ...]:
    """Return every supported type."""
    return (*_SPECIAL_TYPES, *(ResourceType(*row) for row in _read_table("resource_types.txt")))


@cache
def _index_types() -> dict[tuple[int, str], list[tuple[list[str], ResourceType]]]:
    """Index the resource types by their pattern's number of segments and its second-to-last segment.

    As in Vault, a Compute Engine name may omit the `global` segment, so such a pattern is also indexed without it.
    """
    index = defaultdict(list)
    for resource_type in list_resource_types():
        for pattern in dict.fromkeys((resource_type.pattern, resource_type.pattern.replace("/global/", "/"))):
            parts = pattern.split("/")
            index[len(parts), parts[-2]].append((parts, resource_type))
    return dict(index)


def _split_name(name: str) -> tuple[str, list[str]]:
    """Return the service that a name specifies, or "", and the segments of its path."""
    if link := _SELF_LINK.fullmatch(name):
        service, path = link["service"] or link["host"], link["path"]
    elif full_name := _FULL_NAME.fullmatch(name):
        service, path = full_name["service"], full_name["path"]
    else:
        service, path = "", name
    segments = [unquote(segment) for segment in path.removeprefix("projects/_/").split("/")]
    if segments[0] == "buckets":
        segments[::2] = [_STORAGE_COLLECTIONS.get(segment, segment) for segment in segments[::2]]
    return service, segments


def _match_types(service: str, segments: list[str]) -> Iterator[Resource]:
    keys = dict.fromkeys((len(segments), part) for part in (*segments[-2:-1], "*"))
    for parts, resource_type in (entry for key in keys for entry in _index_types().get(key, ())):
        pairs = list(zip(parts, segments, strict=True))
        if service in {"", resource_type.service} and all(part in {"*", segment} for part, segment in pairs):
            ids = iter([segment for part, segment in pairs if part == "*"])
            yield Resource(
                resource_type, tuple([next(ids) if part == "*" else part for part in resource_type.pattern.split("/")])
            )


def parse_resource(name: str) -> Resource:
    """Parse a resource name. Raises BadRequest."""
    prefix = f'invalid resource "{name[:200]}"'
    if len(name) > NAME_CHARACTERS_MAX:
        raise BadRequest(f"{prefix}: the name must have at most {NAME_CHARACTERS_MAX} characters")
    service, segments = _split_name(name)
    if any(segment in {"", ".", ".."} or not segment.isprintable() for segment in segments):
        raise BadRequest(f"{prefix}: expected a self-link, a full name or a relative name of googleapis.com")
    matches = list(_match_types(service, segments))
    if not matches:
        raise BadRequest(f"{prefix}: unsupported resource type: {'/'.join(segments[::2])[:200]}")
    if len(services := sorted({match.type.service for match in matches})) > 1:
        raise BadRequest(
            f"{prefix}: the name is ambiguous; use //SERVICE.googleapis.com/NAME, "
            f"where SERVICE is one of {', '.join(services)}"
        )
    return matches[0]
