"""What a test login advises when a bound claim rejects it. The advice keeps the protection that the claim provides."""

from collections.abc import Sequence
from typing import Final

from strongroom_node.auth.jwt.record import Role

_GROUP_REMEDY: Final = "Add the user to one of the role's groups at the provider. Group names must match in case too."
_GROUP_PATH_REMEDY: Final = (
    "The provider sends full paths, so name the group as the claim does, with its leading slash (bound_claims). Keep "
    "the full paths: without them, a subgroup of the same name is admitted too. If the name is right, test with a "
    "member."
)
_DEFAULT_REMEDY: Final = (
    "Test with a caller that the role is meant for. If this is one, check the role's value for a typing error "
    "(bound_claims). It must match in case too."
)
_REMEDIES: Final = {
    claim: remedy
    for claims, remedy in {
        "ref_protected": "Protect the branch or tag in the repository's settings, and run the job again.",
        "environment_protected": "Protect the environment in the project's settings, and run the job again.",
        "ref ref_path ref_type": "Run the job on the role's branch or tag. Another one needs its own role.",
        "event_name pipeline_source": (
            "Start the job with one of the role's events. Outsiders can cause pull requests, comments and the jobs "
            "that follow them."
        ),
        "repository_id repository_owner_id project_id namespace_id": (
            "Run the job in the role's repository, and compare the role with the ID in that repository's settings. "
            "The same name with another ID can belong to another owner."
        ),
        "email_verified": "Verify the user's email address at the provider.",
        "acr amr": "Log in at the provider with the method that the role requires, such as a second factor.",
        "hd tid": "Log in with an account of the role's organization.",
    }.items()
    for claim in claims.split()
}


def suggest_claim_remedy(name: str, role: Role, values: Sequence[object]) -> str:
    """Return what to change if none of the `values` of the bound claim `name`, possibly a JSON pointer, is allowed."""
    name = name.removeprefix("/")
    if name != role.groups_claim.removeprefix("/"):
        return _REMEDIES.get(name, _DEFAULT_REMEDY)
    has_paths = any(isinstance(value, str) and value.startswith("/") for value in values)
    return _GROUP_PATH_REMEDY if has_paths else _GROUP_REMEDY
