"""List the names of a mount's roles and other settings through its own handlers."""

from strongroom_node.core.mounts.router import Route
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request


async def list_setting_names(route: Route, path: Path) -> list[str]:
    """Return the sorted names of the settings at a path, or one empty name if the path has no parameter."""
    if not path.captures:
        return [""]
    matched = route.match(path.pattern.rpartition("/")[0], Operation.LIST)
    if matched is None or matched[0].list is None:
        return []
    try:
        response = await matched[0].list(
            route.engine, Request(Operation.LIST, "", declaration=matched[0], fields=matched[1])
        )
    except RequestError:  # as for a read, one mount's failure must not hide the others
        return []
    names = [] if response is None or response.data is None else response.data.get("keys", [])
    return sorted(name for name in names if not name.endswith("/"))


async def list_role_names(route: Route) -> set[str]:
    """Return the lowercase names of an auth mount's records that give policies to tokens."""
    return {
        name.lower()
        for path in route.table.paths
        if len(path.captures) == 1 and path.pattern.endswith("}")
        if "token_policies" in path.fields or "allowed_policies" in path.fields
        for name in await list_setting_names(route, path)
    }
