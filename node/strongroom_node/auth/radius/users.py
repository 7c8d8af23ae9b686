"""Paths that assign policies to RADIUS users."""

from strongroom_node.auth.radius.engine import USERS
from strongroom_node.sdk.fields import Name, StringList
from strongroom_node.sdk.token_fields import sanitize_policies

PATHS = USERS.paths(
    "users/{name+}",
    fields={
        "name": Name("Name of the user."),
        "policies": StringList("Policies granted at login.", values_from="/sys/policies/acl"),
    },
    describe=lambda policies: {"policies": list(policies)},
    build_record=lambda _before, request: sanitize_policies(request.get("policies", [])),
    has_create=True,
    help="Register users to assign policies to them.",
    list_help="List registered users.",
    columns=("policies",),
)
