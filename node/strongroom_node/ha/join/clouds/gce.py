"""The `gce` provider of `auto_join`: Compute Engine instances and their managed instance group."""

import asyncio
import re
from pathlib import Path
from typing import Final

import msgspec

from strongroom_node.ha.join.clouds.machines import Machine, MachineListing, ScalingGroup
from strongroom_node.ha.join.clouds.queries import GCEQuery
from strongroom_node.sdk import web
from strongroom_node.sdk.cloud.environment import read_variable
from strongroom_node.sdk.cloud.gcp.client import (
    KEY_FILE_CHARACTERS_MAX,
    GCPClient,
    ServiceAccountKey,
    build_api_url,
    parse_key_file,
)
from strongroom_node.sdk.cloud.rest import PAGES_MAX
from strongroom_node.sdk.errors import BadRequest, UpstreamFailed

_PROJECTS_URL: Final = "https://compute.googleapis.com/compute/v1/projects"
_LISTING_HEADERS: Final = {"X-Goog-Api-Version": "2026-11-01"}
"""In this version of the API, a zone that is down does not fail an aggregated list."""
_LISTING_FIELDS: Final = (
    "nextPageToken,unreachables,items/*/warning/code,"
    "items/*/instances(name,status,labels,tags/items,networkInterfaces/networkIP)"
)
"""Omits the metadata of the project's instances, whose startup scripts are large and may hold secrets."""
_GROUP_PATH: Final = re.compile(r"(zones|regions)/[^/]+/instanceGroupManagers/[^/]+$")


class _Tags(msgspec.Struct):
    items: list[str] = []


class _Interface(msgspec.Struct, rename={"address": "networkIP"}):
    address: str = ""


class _Instance(msgspec.Struct, rename="camel"):
    name: str
    status: str = ""
    labels: dict[str, str] = {}
    tags: _Tags = msgspec.field(default_factory=_Tags)
    network_interfaces: list[_Interface] = []

    @property
    def addresses(self) -> tuple[str, ...]:
        address = self.network_interfaces[0].address if self.network_interfaces else ""
        return (address,) if address and self.status == "RUNNING" else ()


class _Zone(msgspec.Struct):
    instances: list[_Instance] = []
    warning: dict[str, object] = {}


class _Page(msgspec.Struct, rename="camel"):
    items: dict[str, _Zone] = {}
    unreachables: list[str] = []
    next_page_token: str = ""


class _Metadata(msgspec.Struct):
    items: list[dict[str, str]] = []


class _ManagedInstance(msgspec.Struct):
    instance: str = ""


class GCEProvider:
    """Lists the instances of all zones in one call, where go-discover makes one for each of over a hundred."""

    listing_permissions = "compute.instances.list"
    group_permissions = "compute.instances.get, compute.instanceGroupManagers.get and .list"

    def __init__(self, query: GCEQuery) -> None:
        self._query = query
        self._project = query.project_name
        self._key: ServiceAccountKey | None = None
        self._client = GCPClient(lambda: self._key, require_host_identity=lambda _advice: None, is_pooled=False)

    async def list_machines(self) -> MachineListing:
        """Return the matching instances, with IDs of the form `zones/ZONE/instances/NAME`."""
        if self._query.credentials_file:  # read each time, because the key may have been rotated
            self._key = await asyncio.to_thread(_load_key, self._query.credentials_file)
        self._project = self._project or await _fetch_host_project()
        url = self._build_url("aggregated/instances")
        parameters = {"fields": _LISTING_FIELDS}
        machines: list[Machine] = []
        unreachable_zones: set[str] = set()
        for _ in range(PAGES_MAX):
            response = await self._client.call(
                "GET", url, operation="list instances", query=parameters, headers=_LISTING_HEADERS
            )
            page = msgspec.convert(response, _Page)
            unreachable_zones.update(page.unreachables)
            for name, zone in page.items.items():
                machines += self._select_machines(name, zone)
                if zone.warning.get("code") == "UNREACHABLE":
                    unreachable_zones.add(name)
            if not page.next_page_token:
                missing_zone = min(filter(self._query.includes_zone, unreachable_zones), default="")
                return MachineListing(machines, missing_zone and f"GCP cannot list the instances in {missing_zone}")
            parameters["pageToken"] = page.next_page_token
        raise UpstreamFailed(f"GCP returned more than {PAGES_MAX} pages")

    def _select_machines(self, zone_name: str, zone: _Zone) -> list[Machine]:
        query = self._query
        return [
            Machine(f"{zone_name}/instances/{instance.name}", instance.addresses)
            for instance in zone.instances
            if (not query.tag_value or query.tag_value in instance.tags.items)
            and (not query.label_key or instance.labels.get(query.label_key) == query.label_value)
            and query.includes_zone(zone_name)
        ]

    async def fetch_group(self, machine: Machine) -> ScalingGroup | None:
        """Return the managed instance group that an instance's `created-by` metadata names."""
        instance = await self._client.call("GET", self._build_url(machine.id), operation="read an instance")
        metadata = msgspec.convert(instance.get("metadata", {}), _Metadata)
        creator = next((item.get("value", "") for item in metadata.items if item.get("key") == "created-by"), "")
        if (match := _GROUP_PATH.search(creator)) is None:
            return None
        url = self._build_url(match[0])
        manager = await self._client.call("GET", url, operation="read the instance group")
        page = await self._client.call(  # one page has 500 members, which is more than a node polls
            "POST", f"{url}/listManagedInstances", operation="list the group's instances", is_idempotent=True
        )
        members = msgspec.convert(page.get("managedInstances", []), list[_ManagedInstance])
        machine_ids = frozenset(f"zones/{member.instance.partition('/zones/')[2]}" for member in members)
        return ScalingGroup(creator.rpartition("/")[2], msgspec.convert(manager.get("targetSize"), int), machine_ids)

    def _build_url(self, path: str) -> str:
        return build_api_url(_PROJECTS_URL, self._project, *path.split("/"))


def _load_key(path: str) -> ServiceAccountKey:
    try:
        with Path(path).open(encoding="utf-8") as file:
            text = file.read(KEY_FILE_CHARACTERS_MAX + 1)
    except (OSError, ValueError) as error:  # the message omits the path, in whose place a template may have put the key
        reason = error.strerror if isinstance(error, OSError) else "it is not a text file in UTF-8"
        raise BadRequest(f"cannot read credentials_file: {reason}") from None
    return parse_key_file(text)


async def _fetch_host_project() -> str:
    host = read_variable("GCE_METADATA_HOST") or "metadata.google.internal"
    url = f"http://{host}/computeMetadata/v1/project/project-id"
    try:
        response = await web.send_request("GET", url, headers={"Metadata-Flavor": "Google"})
    except web.WebRequestFailed as error:
        raise UpstreamFailed(f"project_name is not set, and the metadata server is unreachable: {error}") from error
    if response.status != 200:
        raise UpstreamFailed(f"project_name is not set, and the metadata server responded with {response.status}")
    return response.body.decode(errors="replace").strip()
