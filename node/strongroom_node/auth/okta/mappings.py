"""Paths that assign policies to Okta users and groups."""

import msgspec

from strongroom_node.auth.okta.engine import GROUPS, USERS, User
from strongroom_node.sdk.api import Name, StringList, Text, apply_request_fields
from strongroom_node.sdk.token_fields import sanitize_policies

PATHS = (
    *USERS.paths(
        "users/{name+}",
        fields={
            "name": Text("Okta login of the user."),
            "groups": StringList("Groups of the user, in addition to those in Okta."),
            "policies": StringList("Policies granted at login.", values_from="/sys/policies/acl"),
        },
        describe=msgspec.structs.asdict,
        build_record=lambda _before, request: apply_request_fields(User(), request),
        help="Assign policies and groups to users.",
        list_help="List registered users.",
        columns=("policies", "groups"),
    ),
    *GROUPS.paths(
        "groups/{name+}",
        fields={
            "name": Name("Name of the group."),
            "policies": StringList("Policies granted to its members.", values_from="/sys/policies/acl"),
        },
        describe=lambda policies: {"policies": list(policies)},
        build_record=lambda _before, request: sanitize_policies(request.get("policies", [])),
        help="Assign policies to groups.",
        list_help="List registered groups.",
        columns=("policies",),
    ),
)
