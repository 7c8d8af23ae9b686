"""Microsoft Graph of the fake Azure: applications, service principals, passwords and groups.

Source: the Graph v1.0 reference. Deleted applications and principals count against the quota until they are purged.
"""

import secrets
import uuid
from dataclasses import dataclass, field
from datetime import UTC, datetime

from support.fakes.cloud import CloudResponse

OWNED_APPLICATIONS = "Application.ReadWrite.OwnedBy"
ALL_APPLICATIONS = "Application.ReadWrite.All"
GROUP_MEMBERS = "GroupMember.ReadWrite.All"


def _create_id():
    return str(uuid.uuid4())


@dataclass
class Password:
    name: str
    created_at: float
    expires_at: float
    secret: str = field(default_factory=lambda: secrets.token_urlsafe(30))
    key_id: str = field(default_factory=_create_id)

    def describe(self):
        expiry = datetime.fromtimestamp(self.expires_at, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        shown = {"keyId": self.key_id, "displayName": self.name, "hint": self.secret[:3], "endDateTime": expiry}
        return shown | {"secretText": None}


@dataclass
class DirectoryObject:
    kind: str
    properties: dict
    created_at: float = 0.0
    owner: str = ""
    id: str = field(default_factory=_create_id)
    passwords: list[Password] = field(default_factory=list)
    members: set[str] = field(default_factory=set)
    deleted_at: float = 0.0

    def describe(self):
        return {"id": self.id, **self.properties, "passwordCredentials": [each.describe() for each in self.passwords]}


@dataclass
class Application:
    """The IDs and the first secret of an application."""

    object_id: str
    principal_id: str
    client_id: str
    client_secret: str = ""


class FakeGraph:
    def __init__(self, azure):
        self.objects: dict[str, DirectoryObject] = {}
        self.deleted: dict[str, DirectoryObject] = {}
        self.permissions: dict[str, set[str]] = {}
        self.objects_max = 50_000
        self.passwords_max = 1000
        self.replication_errors: dict[str, CloudResponse] = {}
        """By the last segment of a path: the response of a replica that has only part of a new object, used once."""
        self.concurrency_violations = 0
        """How many of the next password changes fail with a 409."""
        self._azure = azure

    def add_application(self, permissions=(), name="registered"):
        properties = {"appId": _create_id(), "displayName": name}
        application, principal = self._add("applications", properties), self._add("servicePrincipals", properties)
        application.passwords.append(Password("initial", 0, 4e9))
        self.permissions[principal.id] = set(permissions)
        return Application(application.id, principal.id, properties["appId"], application.passwords[0].secret)

    def add_group(self, name):
        return self._add("groups", {"displayName": name})

    def find(self, kind, **properties):
        """Return the objects of a kind with these properties, whether or not they have replicated."""
        objects = self.objects.values()
        return [each for each in objects if each.kind == kind and properties.items() <= each.properties.items()]

    def find_visible(self, object_id):
        entry = self.objects.get(object_id)
        return entry if entry is not None and self._azure.is_visible(entry.created_at) else None

    def find_login(self, client_id, secret):
        """Return the application that a client secret logs in as, or None."""
        now = self._azure.clock.time()
        for application in self.find("applications", appId=client_id):
            for principal in self.find("servicePrincipals", appId=client_id):
                passwords = (*self._list_passwords(application), *self._list_passwords(principal))
                if any(each.secret == secret and now < each.expires_at for each in passwords):
                    return Application(application.id, principal.id, client_id)
        return None

    def handle(self, request):
        caller = self._azure.authenticate(request, "https://graph.microsoft.com")
        if caller is None:
            raise self._azure.reject(401, "InvalidAuthenticationToken", "Access token validation failure.")
        if request.method == "POST" and not request.body:  # some retries of Vault lose their body
            raise self._azure.reject(400, "BadRequest", "Empty Payload. JSON content expected.")
        if error := self.replication_errors.pop(request.path.rpartition("/")[2], None):
            raise error
        routes = (
            ("PATCH", r"/v1.0/applications\(uniqueName='([^']+)'\)", self._upsert_application),
            ("PATCH", "/v1.0/applications/([^/]+)", self._update_application),
            ("POST", "/v1.0/applications", self._create_application),
            ("GET", "/v1.0/(applications|servicePrincipals)", self._list_by_client_id),
            ("POST", "/v1.0/servicePrincipals", self._create_principal),
            ("GET", r"/v1.0/(applications|servicePrincipals)\((uniqueName|appId)='([^']+)'\)", self._read_by_key),
            ("GET", "/v1.0/(applications|servicePrincipals|groups)/([^/]+)", self._read),
            ("DELETE", "/v1.0/(applications|servicePrincipals)/([^/]+)", self._delete),
            ("POST", "/v1.0/(applications|servicePrincipals)/([^/]+)/addPassword", self._add_password),
            ("POST", "/v1.0/applications/([^/]+)/removePassword", self._remove_password),
            ("DELETE", "/v1.0/directory/deletedItems/([^/]+)", self._purge),
            ("GET", "/v1.0/groups", self._list_groups),
            ("POST", r"/v1.0/groups/([^/]+)/members/\$ref", self._add_member),
            ("DELETE", r"/v1.0/groups/([^/]+)/members/([^/]+)/\$ref", self._remove_member),
        )
        return self._azure.dispatch(request, routes, caller)

    def _add(self, kind, properties, owner=""):
        if len(self.objects) + len(self.deleted) >= self.objects_max:
            message = "The directory object quota limit for the Tenant has been exceeded."
            raise self._azure.reject(403, "Directory_QuotaExceeded", message)
        entry = DirectoryObject(kind, properties, self._azure.clock.time() if owner else 0.0, owner)
        return self.objects.setdefault(entry.id, entry)

    def _authorize(self, caller, kind, changed=None):
        """Check the permission for a kind of object. `OwnedBy` reads all applications and changes only its own."""
        accepted = {GROUP_MEMBERS} if kind == "groups" else {ALL_APPLICATIONS}
        if kind != "groups" and (changed is None or changed.owner == caller):
            accepted.add(OWNED_APPLICATIONS)
        if not accepted & self.permissions.get(caller, set()):
            message = "Insufficient privileges to complete the operation."
            raise self._azure.reject(403, "Authorization_RequestDenied", message)

    def _reject_missing(self, name):
        return self._azure.reject(404, "Request_ResourceNotFound", f"Resource '{name}' does not exist.")

    def _require(self, kind, object_id):
        try:
            uuid.UUID(object_id)
        except ValueError:
            raise self._azure.reject(400, "Request_BadRequest", f"Invalid object identifier '{object_id}'.") from None
        entry = self.find_visible(object_id)
        if entry is None or entry.kind != kind:
            raise self._reject_missing(object_id)
        return entry

    def _list_passwords(self, application):
        return [each for each in application.passwords if self._azure.is_visible(each.created_at)]

    def _describe(self, entry):
        passwords = [each.describe() for each in self._list_passwords(entry)]
        return CloudResponse(200, entry.describe() | {"passwordCredentials": passwords})

    def _upsert_application(self, request, caller, name):
        self._authorize(caller, "applications")
        assert request.json.keys() <= {"displayName", "signInAudience", "tags", "api"}
        for existing in self.find("applications", uniqueName=name):
            self._authorize(caller, "applications", existing)
            existing.properties |= request.json
            return CloudResponse(204)
        if request.headers.get("prefer") != "create-if-missing":
            raise self._reject_missing(name)
        return self._create_application(request, caller, uniqueName=name)

    def _create_application(self, request, caller, **keys):
        self._authorize(caller, "applications")
        is_v2 = request.json.get("api", {}).get("requestedAccessTokenVersion") == 2
        if not request.json.get("displayName") or ("Personal" in request.json.get("signInAudience", "") and not is_v2):
            raise self._azure.reject(400, "Request_BadRequest", "A property of the application is invalid.")
        properties = {**request.json, **keys, "appId": _create_id()}
        return CloudResponse(201, self._add("applications", properties, caller).describe())

    def _update_application(self, request, caller, object_id):
        application = self._require("applications", object_id)
        self._authorize(caller, "applications", application)
        application.properties = application.properties | request.json
        return CloudResponse(204)

    def _create_principal(self, request, caller):
        self._authorize(caller, "servicePrincipals")
        client_id = request.json["appId"]
        if not any(self.find_visible(each.id) for each in self.find("applications", appId=client_id)):
            if ALL_APPLICATIONS in self.permissions[caller]:
                message = f"The appId '{client_id}' does not reference a valid application object."
                raise self._azure.reject(400, "Request_BadRequest", message)
            message = "The backing application of the service principal being created must in the local tenant"
            raise self._azure.reject(403, "Authorization_RequestDenied", message)
        if self.find("servicePrincipals", appId=client_id):
            raise self._azure.reject(409, "Request_MultipleObjectsWithSameKeyValue", "The name is already in use.")
        return CloudResponse(201, self._add("servicePrincipals", request.json, caller).describe())

    def _read_by_key(self, _request, caller, kind, key, value):
        self._authorize(caller, kind)
        for entry in self.find(kind, **{key: value}):
            return self._describe(self._require(kind, entry.id))
        raise self._reject_missing(value)

    def _list_by_client_id(self, request, caller, kind):
        self._authorize(caller, kind)
        entries = self.find(kind, appId=self._azure.parse_filter(request, "appId"))
        visible = [self._describe(each).body for each in entries if self.find_visible(each.id)]
        return self._azure.paginate(request, visible, "@odata.nextLink")

    def _read(self, _request, caller, kind, object_id):
        self._authorize(caller, kind)
        return self._describe(self._require(kind, object_id))

    def _delete(self, _request, caller, kind, object_id):
        entry = self._require(kind, object_id)
        self._authorize(caller, kind, entry)
        # Deleting an application also deletes its principal in the home tenant.
        for each in (entry, *self.find("servicePrincipals", appId=entry.properties["appId"])):
            each.deleted_at = self._azure.clock.time()
            self.deleted[each.id] = self.objects.pop(each.id, each)
        return CloudResponse(204)

    def _purge(self, _request, caller, object_id):
        entry = self.deleted.get(object_id)
        if entry is None or not self._azure.is_visible(entry.deleted_at):
            raise self._reject_missing(object_id)
        self._authorize(caller, entry.kind, entry)
        del self.deleted[object_id]
        return CloudResponse(204)

    def _begin_password_change(self, caller, object_id, kind="applications"):
        application = self._require(kind, object_id)
        self._authorize(caller, kind, application)
        if self.concurrency_violations:
            self.concurrency_violations -= 1
            raise self._azure.reject(409, "Directory_ConcurrencyViolation", "Error due to concurrent requests.")
        return application

    def _add_password(self, request, caller, kind, object_id):
        application = self._begin_password_change(caller, object_id, kind)
        requested = request.json["passwordCredential"]
        if len(application.passwords) >= self.passwords_max:
            message = "The size of the object has exceeded its limit. Please reduce the number of values."
            raise self._azure.reject(403, "Directory_ResourceSizeExceeded", message)
        expires_at = datetime.fromisoformat(requested["endDateTime"]).timestamp()
        password = Password(requested.get("displayName"), self._azure.clock.time(), expires_at)
        application.passwords.append(password)
        return CloudResponse(200, password.describe() | {"secretText": password.secret})

    def _remove_password(self, request, caller, object_id):
        application, key_id = self._begin_password_change(caller, object_id), request.json["keyId"]
        for password in self._list_passwords(application):
            if password.key_id == key_id:
                application.passwords.remove(password)
                return CloudResponse(204)
        raise self._azure.reject(400, "InvalidKeyId", f"No password credential found with keyId as {key_id}")

    def _list_groups(self, request, caller):
        self._authorize(caller, "groups")
        name = self._azure.parse_filter(request, "displayName").lower()
        groups = [each.describe() for each in self.find("groups") if each.properties["displayName"].lower() == name]
        return self._azure.paginate(request, groups, "@odata.nextLink")

    def _add_member(self, request, caller, group_id):
        self._authorize(caller, "groups")
        prefix, _, member_id = request.json["@odata.id"].rpartition("/")
        assert prefix == "https://graph.microsoft.com/v1.0/directoryObjects"
        group = self._require("groups", group_id)
        if self._require("servicePrincipals", member_id).id in group.members:
            message = "One or more added object references already exist for the following modified properties."
            raise self._azure.reject(400, "Request_BadRequest", message)
        group.members.add(member_id)
        return CloudResponse(204)

    def _remove_member(self, _request, caller, group_id, member_id):
        self._authorize(caller, "groups")
        group = self._require("groups", group_id)
        if member_id not in group.members:
            self._require("servicePrincipals", member_id)
            message = "One or more removed object references do not exist for the following modified properties."
            raise self._azure.reject(400, "Request_BadRequest", message)
        group.members.remove(member_id)
        return CloudResponse(204)
