"""Compute Engine instances and instance groups."""

import secrets
from dataclasses import dataclass, field

from support.fakes.gcp.discovery import PROJECT, build_error, handles

API = "https://www.googleapis.com/compute/v1"


@dataclass
class Instance:
    name: str
    email: str
    zone: str = "us-east1-b"
    project: str = PROJECT
    labels: dict[str, str] = field(default_factory=dict)
    status: str = "RUNNING"
    id: str = field(default_factory=lambda: str(secrets.randbits(63)))
    tags: tuple[str, ...] = ()
    address: str = ""
    created_by: str = ""

    @property
    def link(self):
        return f"{API}/projects/{self.project}/zones/{self.zone}/instances/{self.name}"

    @property
    def claims(self):
        return {
            "instance_creation_timestamp": 1_600_000_000,
            "instance_id": self.id,
            "instance_name": self.name,
            "project_id": self.project,
            "project_number": 123456789012,
            "zone": self.zone,
        }


class FakeCompute:
    def __init__(self, cloud):
        self._cloud = cloud
        self.instances: dict[tuple[str, str, str], Instance] = {}
        self.groups: dict[tuple[str, str, str], list[Instance]] = {}
        """The members of each group, by project, zone or region, and name."""
        self.target_sizes: dict[tuple[str, str, str], int] = {}
        """The desired size of each managed group."""
        self.unreachable_zones: set[str] = set()

    def add_instance(self, name, account, **fields):
        instance = Instance(name, account.email, **fields)
        self.instances[instance.project, instance.zone, name] = instance
        return instance

    @handles("compute.instances.get")
    def get_instance(self, call):
        call.require("compute.instances.get")
        if (instance := self.instances.get(call.ids)) is None:
            raise build_error(404, f"The resource '{call.request.path}' was not found")
        fields = {"id": instance.id, "name": instance.name, "status": instance.status, "selfLink": instance.link}
        fields |= {"zone": instance.link.partition("/instances/")[0], "serviceAccounts": [{"email": instance.email}]}
        if instance.created_by:
            fields["metadata"] = {"items": [{"key": "created-by", "value": instance.created_by}]}
        return fields | ({"labels": instance.labels} if instance.labels else {})

    @handles("compute.instances.aggregatedList")
    def list_all_zones(self, call):
        call.require("compute.instances.list")
        if self.unreachable_zones and call.request.headers.get("x-goog-api-version", "") < "2026-09-01":
            raise build_error(503, "A zone is unavailable")
        instances = [each for each in self.instances.values() if (each.project,) == call.ids]
        start = int(call.request.query.get("pageToken", 0))
        end = start + self._cloud.page_size
        zones = {"zones/asia-east1-a": {"warning": {"code": "NO_RESULTS_ON_PAGE"}}}
        for instance in instances[start:end]:
            fields = {"name": instance.name, "status": instance.status, "labels": instance.labels}
            fields |= {"tags": {"items": list(instance.tags)}, "networkInterfaces": [{"networkIP": instance.address}]}
            selected = {name: value for name, value in fields.items() if name in call.request.query.get("fields", name)}
            zones.setdefault(f"zones/{instance.zone}", {"instances": []})["instances"].append(selected)
        zones |= {f"zones/{zone}": {"warning": {"code": "UNREACHABLE"}} for zone in self.unreachable_zones}
        return {"items": zones} | ({"nextPageToken": str(end)} if end < len(instances) else {})

    @handles("compute.instanceGroupManagers.get", "compute.regionInstanceGroupManagers.get")
    def get_manager(self, call):
        call.require("compute.instanceGroupManagers.get")
        return {"name": call.ids[2], "targetSize": self.target_sizes[call.ids]}

    @handles("compute.*nstanceGroupManagers.listManagedInstances")
    def list_managed_instances(self, call):
        call.require("compute.instanceGroupManagers.list")
        return {"managedInstances": [{"instance": member.link} for member in self.groups[call.ids]]}

    @handles("compute.instanceGroups.listInstances", "compute.regionInstanceGroups.listInstances")
    def list_instances(self, call):
        call.require("compute.instanceGroups.list")
        if (members := self.groups.get(call.ids)) is None:
            raise build_error(404, f"The resource '{call.request.path}' was not found")
        start = int(call.request.query.get("pageToken", 0))
        end = start + self._cloud.page_size
        page = {"items": [{"instance": member.link, "status": member.status} for member in members[start:end]]}
        return (page if members else {}) | ({"nextPageToken": str(end)} if end < len(members) else {})
