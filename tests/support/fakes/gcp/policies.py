"""The IAM policies of any resource, the access lists of BigQuery datasets, and the ancestry of projects."""

import base64
import copy
import re

from support.fakes.gcp.discovery import PROJECT, build_error, handles

_LEGACY_ROLES = {
    "roles/bigquery.dataOwner": "OWNER",
    "roles/bigquery.dataEditor": "WRITER",
    "roles/bigquery.dataViewer": "READER",
}
DATASET_UPDATES_MAX, DATASET_WINDOW_SECONDS = 5, 10
_VERSION_PARAMETERS = ("options.requestedPolicyVersion", "optionsRequestedPolicyVersion")


class FakePolicies:
    """Resources are named as `SERVICE/RELATIVE_NAME`, such as `storage/b/logs`, and exist once they have an entry."""

    def __init__(self, cloud):
        self._cloud = cloud
        self.bindings: dict[str, list[dict]] = {f"cloudresourcemanager/projects/{PROJECT}": []}
        self.datasets: dict[str, list[dict]] = {}
        self._dataset_updates: dict[str, list[float]] = {}
        self.before_write = []
        """Functions of which one runs before each write, to make a concurrent change."""
        self.requires_etags = True
        """GCP does not, and Vault updates a dataset without one."""
        self.ancestors = {"folder": "22", "organization": "11"}

    def list_roles(self, resource, member):
        bindings = self.bindings[resource]
        return sorted(one["role"] for one in bindings if member in one["members"] and "condition" not in one)

    def rename_member(self, old, new):
        for bindings in self.bindings.values():
            for binding in bindings:
                binding["members"] = [new if member == old else member for member in binding["members"]]

    def _locate(self, call, resources, action):
        service, *_, collection, _ = call.method["id"].split(".")
        call.require(f"{service.replace('cloudresourcemanager', 'resourcemanager')}.{collection}.{action}")
        name = re.sub(r"^(/\w+)?/v\d\w*/|[:/]([gs]etIamPolicy|iam)$", "", call.request.path)
        if f"{service}/{name}" not in resources:
            raise build_error(403 if service == "cloudresourcemanager" else 404, f"{name} was not found.")
        return f"{service}/{name}"

    @staticmethod
    def _compute_etag(content):
        return base64.b64encode(hash(repr(content)).to_bytes(8, signed=True)).decode()

    def _describe_policy(self, resource):
        bindings = self.bindings[resource]
        policy = {"etag": self._compute_etag(bindings), "version": 3 if _has_condition(bindings) else 1}
        return policy | ({"bindings": copy.deepcopy(bindings)} if bindings else {})

    def _check_write(self, etag, content, conflict_status):
        assert etag or not self.requires_etags, "a write without an etag would overwrite concurrent changes"
        if self.before_write:
            self.before_write.pop(0)()
        if etag and etag != self._compute_etag(content):
            raise build_error(conflict_status, "There were concurrent policy changes. Please retry.")

    def _require_accounts(self, emails):
        for email in emails:
            if self._cloud.iam.find_account(email) is None:
                raise build_error(400, f"Service account {email} does not exist.")

    @handles("*.getIamPolicy")
    def get_policy(self, call):
        policy = self._describe_policy(self._locate(call, self.bindings, "getIamPolicy"))
        versions = [call.body.get("options", {}).get("requestedPolicyVersion", 1)]
        versions += [int(call.request.query.get(name, 1)) for name in _VERSION_PARAMETERS]
        assert max(versions) >= policy["version"], "an earlier version would hide the conditions"
        return policy

    @handles("*.setIamPolicy")
    def set_policy(self, call):
        resource = self._locate(call, self.bindings, "setIamPolicy")
        policy = call.body.get("policy", call.body)
        bindings, is_older_api = policy.get("bindings", []), resource.startswith(("storage/", "compute/"))
        self._check_write(policy.get("etag"), self.bindings[resource], 412 if is_older_api else 409)
        assert policy.get("version") == 3 or not _has_condition(bindings), "conditions need version 3"
        for binding in bindings:
            assert binding["members"], "a binding needs a member"
            if binding["role"].endswith("unknown"):
                raise build_error(400, f"Role {binding['role']} is not supported for this resource.")
            members = [member.partition(":") for member in binding["members"]]
            self._require_accounts(email for kind, _, email in members if kind == "serviceAccount")
        self.bindings[resource] = bindings
        return self._describe_policy(resource)

    @handles("bigquery.datasets.get")
    def get_dataset(self, call):
        access = self.datasets[self._locate(call, self.datasets, "get")]
        assert call.request.query.get("accessPolicyVersion") == "3" or not _has_condition(access)
        return {"access": copy.deepcopy(access), "etag": self._compute_etag(access)}

    @handles("bigquery.datasets.patch")
    def patch_dataset(self, call):
        resource, access = self._locate(call, self.datasets, "update"), call.body.get("access", [])
        updates, now = self._dataset_updates.setdefault(resource, []), self._cloud.clock.time()
        if sum(now - at < DATASET_WINDOW_SECONDS for at in updates) >= DATASET_UPDATES_MAX:
            message = "Exceeded rate limits: too many dataset metadata update operations for this dataset."
            raise build_error(403, message, reason="rateLimitExceeded")
        self._check_write(call.request.headers.get("if-match"), self.datasets[resource], 412)
        assert call.request.query.get("accessPolicyVersion") == "3" or not _has_condition(access)
        emails = [entry.get("userByEmail", "") for entry in access]
        self._require_accounts(email for email in emails if email.endswith(".gserviceaccount.com"))
        for entry in access:
            if entry.get("role") in _LEGACY_ROLES:
                entry["role"] = _LEGACY_ROLES[entry["role"]]
        self.datasets[resource] = access
        updates.append(now)
        return {"access": access, "etag": self._compute_etag(access)}

    @handles("cloudresourcemanager.projects.getAncestry")
    def get_ancestry(self, call):
        call.require("resourcemanager.projects.get")
        ancestors = {"project": call.ids[0], **self.ancestors}
        return {"ancestor": [{"resourceId": {"type": kind, "id": name}} for kind, name in ancestors.items()]}


def _has_condition(bindings):
    return any("condition" in binding for binding in bindings)
