"""Add and remove one account's roles in the IAM policy of a resource, or in the access list of a BigQuery dataset.

Only the account's membership in unconditional bindings changes. Everything else is sent back as it was read, with the
`etag`, so that GCP rejects the write after a concurrent change.

Source: https://cloud.google.com/iam/docs/policies#versions
"""

from collections.abc import Awaitable, Callable, Collection
from typing import Any, Final, NamedTuple

from strongroom_node.engines.gcp.resources import DATASET, Resource
from strongroom_node.sdk.cloud.gcp.client import GCPClient, convert_response
from strongroom_node.sdk.cloud.rest import CloudError

POLICY_VERSION: Final = 3
"""The IAM policy version to request. Earlier versions hide conditions, which a write would then remove."""

_DATASET_ROLES: Final = {
    "OWNER": "roles/bigquery.dataOwner",
    "WRITER": "roles/bigquery.dataEditor",
    "READER": "roles/bigquery.dataViewer",
}
"""IAM roles by the legacy names under which BigQuery returns them."""

Entry = dict[str, Any]


class IAMPolicy(NamedTuple):
    """A resource's policy as GCP returned it."""

    document: dict[str, Any]

    @property
    def _bindings(self) -> list[Entry]:
        return self.document.get("bindings", [])  # type: ignore[no-any-return]  # checked by `fetch_policy`

    def list_roles(self, members: Collection[str]) -> set[str]:
        """Return the roles that any of the members has without a condition."""
        return {
            binding["role"]
            for binding in self._bindings
            if not binding.get("condition") and any(member in members for member in binding.get("members", ()))
        }

    def add_roles(self, member: str, roles: Collection[str]) -> IAMPolicy:
        """Return the policy with the member added to `roles`, which the member must not have yet."""
        missing, bindings = set(roles), []
        for binding in self._bindings:
            if binding["role"] in missing and not binding.get("condition"):
                missing.remove(binding["role"])
                bindings.append(binding | {"members": [*binding.get("members", ()), member]})
            else:
                bindings.append(binding)
        bindings += [{"role": role, "members": [member]} for role in sorted(missing)]
        return IAMPolicy(self.document | {"bindings": bindings})

    def remove_roles(self, members: Collection[str], roles: Collection[str]) -> IAMPolicy:
        """Return the policy without the members' unconditional bindings to these roles."""
        bindings = []
        for binding in self._bindings:
            if binding["role"] not in roles or binding.get("condition"):
                bindings.append(binding)
            elif other_members := [member for member in binding.get("members", ()) if member not in members]:
                bindings.append(binding | {"members": other_members})
        return IAMPolicy(self.document | {"bindings": bindings})


class DatasetAccess(NamedTuple):
    """A dataset's access list, with the methods of `IAMPolicy`. Entries for views and routines have no role."""

    entries: list[Entry]
    etag: str

    def list_roles(self, members: Collection[str]) -> set[str]:
        """Return the roles that any of the members has without a condition."""
        return {role for entry in self.entries if (role := _read_dataset_role(entry, members))}

    def add_roles(self, member: str, roles: Collection[str]) -> DatasetAccess:
        """Return the list with the member added to `roles`, which the member must not have yet."""
        added = [{"role": role, "userByEmail": member.partition(":")[2]} for role in sorted(roles)]
        return DatasetAccess(self.entries + added, self.etag)

    def remove_roles(self, members: Collection[str], roles: Collection[str]) -> DatasetAccess:
        """Return the list without the members' unconditional entries for these roles."""
        other_entries = [entry for entry in self.entries if _read_dataset_role(entry, members) not in roles]
        return DatasetAccess(other_entries, self.etag)


def _read_dataset_role(entry: Entry, members: Collection[str]) -> str:
    """Return the role of an unconditional entry for one of the members, or ""."""
    member, role = entry.get("iamMember") or f"serviceAccount:{entry.get('userByEmail')}", str(entry.get("role", ""))
    return _DATASET_ROLES.get(role, role) if member in members and not entry.get("condition") else ""


Policy = IAMPolicy | DatasetAccess


def is_conflict(error: CloudError) -> bool:
    """Return whether the policy has changed since it was read. The older APIs use status 412."""
    return error.status in {409, 412}


async def retry_edit[T](
    gcp: GCPClient, edit: Callable[[], Awaitable[T]], *, is_pending: Callable[[CloudError], bool], deadline: float
) -> T:
    """Run a policy edit, and retry it after server errors and after errors for which `is_pending` returns true.

    `is_pending` identifies temporary errors, such as those caused by eventual consistency. Each attempt rereads the
    policy first.
    """
    rest = gcp.rest
    return await rest.retry_unknown_outcomes(
        lambda _is_retry: rest.retry_until_consistent(edit, is_pending=is_pending, deadline=deadline)
    )


def _build_policy_url(resource: Resource, method: str) -> str:
    if resource.type == DATASET:
        return resource.url
    return resource.url + resource.type.separator + ("iam" if resource.type.service == "storage" else method)


async def fetch_policy(gcp: GCPClient, resource: Resource) -> Policy:
    """Read a resource's policy. Raises CloudError."""
    resource_type, version_parameter = resource.type, resource.type.version_parameter
    # `version_parameter` either selects one of these request bodies, or names the query parameter for the version.
    bodies = {"body": {"options": {"requestedPolicyVersion": POLICY_VERSION}}, "empty-body": {}, "none": None}
    document = await gcp.call(
        resource_type.method,
        _build_policy_url(resource, "getIamPolicy"),
        operation=f"read the IAM policy of {resource.canonical_name}",
        query=None if version_parameter in bodies else {version_parameter: str(POLICY_VERSION)},
        json=bodies.get(version_parameter),
        is_idempotent=True,
    )
    if resource_type == DATASET:
        return DatasetAccess(convert_response(document.get("access", []), list[Entry]), str(document.get("etag", "")))
    convert_response(document.get("bindings", []), list[Entry])
    return IAMPolicy(document)


async def write_policy(gcp: GCPClient, resource: Resource, policy: Policy) -> None:
    """Write a policy that `fetch_policy` returned, after an edit. Raises CloudError; see `is_conflict`."""
    url, operation = _build_policy_url(resource, "setIamPolicy"), f"set the IAM policy of {resource.canonical_name}"
    if isinstance(policy, DatasetAccess):
        query, headers = {DATASET.version_parameter: str(POLICY_VERSION)}, {"If-Match": policy.etag}
        await gcp.call("PATCH", url, operation=operation, query=query, headers=headers, json={"access": policy.entries})
    elif resource.type.service == "storage":
        await gcp.call("PUT", url, operation=operation, json=policy.document)
    else:
        await gcp.call("POST", url, operation=operation, json={"policy": policy.document})
