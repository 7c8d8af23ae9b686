"""Resource Manager of the fake Azure: resources, role definitions and role assignments, with RBAC.

Source: the Authorization REST API 2022-04-01, and "Assign Azure roles using the REST API".
"""

import uuid
from fnmatch import fnmatchcase

from support.fakes.cloud import CloudResponse

AUTHORIZATION = "/providers/Microsoft.Authorization"
BUILT_IN_ROLES = {
    "Contributor": ["*/read", "Microsoft.Compute/*"],
    "Reader": ["*/read"],
    "User Access Administrator": ["*/read", "Microsoft.Authorization/*"],
}
API_VERSIONS = {"Microsoft.Web": {"sites": ["2025-01-01-preview", "2024-04-01"], "sites/slots": ["2023-12-01"]}}


def _is_within(resource_id, scope):
    return f"{resource_id}/".lower().startswith(f"{scope}/".lower())


def _get_type(resource_id):
    namespace, *rest = resource_id.rpartition("/providers/")[2].split("/")
    return namespace, "/".join(rest[::2])


class FakeResourceManager:
    def __init__(self, azure, subscription):
        self.subscription = f"/subscriptions/{subscription}"
        self.resources = {}
        self.definitions = {}
        self.assignments = {}
        """The properties of each role assignment, by its ID."""
        self._azure = azure
        self._created_at = {}
        for name, actions in BUILT_IN_ROLES.items():
            self.define_role(name, *actions)

    def build_id(self, group, kind, name):
        return f"{self.subscription}/resourceGroups/{group}/providers/{kind}/{name}"

    def add_resource(self, resource_id, **fields):
        self.resources[resource_id.lower()] = {"id": resource_id, "name": resource_id.rpartition("/")[2], **fields}

    def define_role(self, name, *actions):
        guid = str(uuid.uuid4())
        role_id = f"{self.subscription}{AUTHORIZATION}/roleDefinitions/{guid}"
        properties = {"roleName": name, "permissions": [{"actions": list(actions)}]}
        self.definitions[guid] = {"id": role_id, "name": guid, "properties": properties}
        return role_id

    def assign(self, identity, role_name, scope=None):
        (role,) = (each for each in self.definitions.values() if each["properties"]["roleName"] == role_name)
        scope = scope or self.subscription
        properties = {"roleDefinitionId": role["id"], "principalId": identity.principal_id, "scope": scope}
        self.assignments[f"{scope}{AUTHORIZATION}/roleAssignments/{uuid.uuid4()}"] = properties

    def list_roles(self, principal_id):
        """Return the role names and scopes of a principal."""
        own = (each for each in self.assignments.values() if each["principalId"] == principal_id)
        return sorted((self._get_definition(each)["roleName"], each["scope"]) for each in own)

    def handle(self, request):
        caller = self._azure.authenticate(request, "https://management.azure.com")
        if caller is None:
            raise self._azure.reject(401, "InvalidAuthenticationToken", "The access token is invalid.")
        if "api-version" not in request.query:
            raise self._azure.reject(400, "MissingApiVersionParameter")
        routes = (
            ("GET", f"(.*){AUTHORIZATION}/roleDefinitions", self._list_definitions),
            ("GET", f"(.*){AUTHORIZATION}/roleDefinitions/([^/]+)", self._read_definition),
            ("PUT", f"(.*){AUTHORIZATION}/roleAssignments/([^/]+)", self._create_assignment),
            ("DELETE", f"(.*){AUTHORIZATION}/roleAssignments/([^/]+)", self._delete_assignment),
            ("GET", "(/subscriptions/[^/]+)/providers/([^/]+)", self._read_provider),
            ("GET", "(.*)/providers/Microsoft.ManagedIdentity/userAssignedIdentities", self._list_identities),
            ("GET", "(/subscriptions/[^/]+)/providers/Microsoft.Network/networkInterfaces", self._list_interfaces),
            ("GET", "(.*/virtualMachineScaleSets/[^/]+)/(networkInterfaces|virtualMachines)", self._list_in_scale_set),
            ("GET", "(/subscriptions/.*/providers/.*)", self._read_resource),
        )
        return self._azure.dispatch(request, routes, caller)

    def _get_definition(self, assignment):
        return self.definitions[assignment["roleDefinitionId"].rpartition("/")[2]]["properties"]

    def _authorize(self, caller, action, scope):
        for assignment in self.assignments.values():
            if assignment["principalId"] == caller and _is_within(scope, assignment["scope"]):
                patterns = self._get_definition(assignment)["permissions"][0]["actions"]
                # "type/*/read" covers the type itself as well as its children.
                patterns = [*patterns, *(pattern.replace("/*/", "/") for pattern in patterns)]
                if any(fnmatchcase(action.lower(), pattern.lower()) for pattern in patterns):
                    return
        message = f"The client '{caller}' does not have authorization to perform action '{action}' over scope '{scope}'"
        raise self._azure.reject(403, "AuthorizationFailed", message)

    def _list_definitions(self, request, caller, scope):
        self._authorize(caller, "Microsoft.Authorization/roleDefinitions/read", scope)
        name = self._azure.parse_filter(request, "roleName").lower()
        matches = [each for each in self.definitions.values() if each["properties"]["roleName"].lower() == name]
        return self._azure.paginate(request, matches, "nextLink")

    def _read_definition(self, _request, caller, scope, guid):
        self._authorize(caller, "Microsoft.Authorization/roleDefinitions/read", scope or self.subscription)
        if guid not in self.definitions:
            raise self._azure.reject(404, "RoleDefinitionDoesNotExist", f"The role definition '{guid}' does not exist.")
        return CloudResponse(200, self.definitions[guid])

    def _create_assignment(self, request, caller, scope, guid):
        self._authorize(caller, "Microsoft.Authorization/roleAssignments/write", scope)
        properties = request.json["properties"]
        assert str(uuid.UUID(guid)) == guid
        if properties["roleDefinitionId"].rpartition("/")[2] not in self.definitions:
            raise self._azure.reject(400, "RoleDefinitionDoesNotExist", "The specified role definition does not exist.")
        # With the principal's type, Azure does not require that the principal has replicated.
        if not properties.get("principalType") and not self._azure.graph.find_visible(properties["principalId"]):
            raise self._azure.reject(400, "PrincipalNotFound", "Principal does not exist in the directory.")
        properties |= {"scope": scope}
        if properties in self.assignments.values():
            raise self._azure.reject(409, "RoleAssignmentExists", "The role assignment already exists.")
        self.assignments[request.path], self._created_at[request.path] = properties, self._azure.clock.time()
        return CloudResponse(201, {"id": request.path, "name": guid, "properties": properties})

    def _delete_assignment(self, request, caller, scope, guid):
        self._authorize(caller, "Microsoft.Authorization/roleAssignments/delete", scope)
        if request.path not in self.assignments or not self._azure.is_visible(self._created_at.get(request.path, 0)):
            return CloudResponse(204)
        return CloudResponse(200, {"id": request.path, "name": guid, "properties": self.assignments.pop(request.path)})

    def _read_provider(self, _request, caller, _subscription, namespace):
        if not any(assignment["principalId"] == caller for assignment in self.assignments.values()):
            raise self._azure.reject(403, "AuthorizationFailed", "The client has no role in the subscription.")
        types = API_VERSIONS.get(namespace, {}).items()
        listed = [{"resourceType": name, "apiVersions": versions} for name, versions in types]
        return CloudResponse(200, {"namespace": namespace, "resourceTypes": listed})

    def _list_identities(self, request, caller, group):
        self._authorize(caller, "Microsoft.ManagedIdentity/userAssignedIdentities/read", group)
        identities = [each for key, each in self.resources.items() if _is_within(key, request.path)]
        return self._azure.paginate(request, identities, "nextLink")

    def _list_interfaces(self, request, caller, subscription):
        """The interfaces of a uniform scale set are not resources of this type."""
        self._authorize(caller, "Microsoft.Network/networkInterfaces/read", subscription)
        interfaces = [each for key, each in self.resources.items() if "/microsoft.network/networkinterfaces/" in key]
        return self._azure.paginate(request, interfaces, "nextLink")

    def _list_in_scale_set(self, request, caller, scale_set, kind):
        self._authorize(caller, f"Microsoft.Compute/virtualMachineScaleSets/{kind}/read", scale_set)
        if scale_set.lower() not in self.resources:
            raise self._azure.reject(404, "ParentResourceNotFound", "The parent resource was not found.")
        children = [each for key, each in self.resources.items() if _is_within(key, scale_set)]
        return self._azure.paginate(
            request, [each for each in children if each["id"].split("/")[-2] == kind], "nextLink"
        )

    def _read_resource(self, request, caller, resource_id):
        namespace, kind = _get_type(resource_id)
        self._authorize(caller, f"{namespace}/{kind}/read", resource_id)
        version = request.query["api-version"]
        if version not in API_VERSIONS.get(namespace, {}).get(kind, [version]):
            raise self._azure.reject(400, "NoRegisteredProviderFound", f"No provider for API version '{version}'.")
        if resource_id.lower() not in self.resources:
            raise self._azure.reject(404, "ResourceNotFound", f"The Resource '{resource_id}' was not found.")
        return CloudResponse(200, self.resources[resource_id.lower()])
