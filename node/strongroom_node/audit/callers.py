"""What an audit record proves about its caller, for the server and the CLI. No I/O."""

from collections.abc import Mapping


def parse_login_metadata(display_name: str, metadata: Mapping[str, str]) -> tuple[str, str]:
    """Return the role and the user name that an auth method recorded in a token's metadata.

    The creator of a token from the token store can set any metadata, so it has neither. The creator of an AppRole
    secret ID can set all but `role_name`, so that login has no user name.
    """
    if display_name.partition("-")[0] == "token":
        return "", ""
    if role := metadata.get("role_name"):
        return role, ""
    return metadata.get("role", ""), metadata.get("username") or metadata.get("email", "")
