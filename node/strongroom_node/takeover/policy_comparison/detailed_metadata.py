"""Build the detailed KV listings in which OpenBao may describe a secret that we omit. No I/O."""

from collections.abc import Iterable, Iterator
from typing import Final

from strongroom_node.differences import policies as differences
from strongroom_node.policy import capability
from strongroom_node.policy.query import Query
from strongroom_node.policy.rules import PathRule
from strongroom_node.sdk.request import LISTS, Operation
from strongroom_node.takeover.policy_comparison.examples import ANY_NAME, build_common_path
from strongroom_node.takeover.policy_comparison.index import PatternIndex
from strongroom_node.takeover.policy_comparison.routes import TrialRequest

_ROUTE: Final = "detailed-metadata"
_SECRET_ROUTES: Final = ("metadata/", "data/")


class DetailedListings:
    """The KV mounts that have detailed listings among OpenBao's added routes."""

    def __init__(self, added_routes: Iterable[Query]) -> None:
        paths = dict.fromkeys(route.path for route in added_routes if route.path.endswith(f"/{_ROUTE}/"))
        mounts = (path.removesuffix(f"{_ROUTE}/") for path in paths)
        self._routes = PatternIndex((f"{mount}{each}*", (mount, each)) for mount in mounts for each in _SECRET_ROUTES)

    def iter_withheld_secrets(self, rule: PathRule) -> Iterator[tuple[str, str]]:
        """Yield the mount and the pattern of the names of the secrets that a rule may keep out of a listing."""
        if rule.capabilities & capability.READ:
            return
        for mount, route in self._routes.find(rule.path):
            path = build_common_path(f"{mount}{route}*", rule.path)
            if path and not path.endswith("/") and (route == "metadata/" or rule.capabilities & capability.DENY):
                names = path.removeprefix(mount + route).replace(ANY_NAME, "{{}}")
                yield mount, names.removesuffix("{{}}") + "*" if rule.path.endswith("*") else names


def list_ancestors(mount: str, names: str) -> list[str]:
    """Return the patterns, without a trailing slash, of the listings and scans that include these secrets."""
    segments = [mount + _ROUTE, *names.split("/")]
    return ["/".join(segments[:count]) for count in range(1, len(segments) + names.endswith("*"))]


def iter_requests(mount: str, names: str, granted_folder: str) -> Iterator[TrialRequest]:
    """Yield the listings and scans of a granted folder that include one of these secrets."""
    for path in filter(None, (build_common_path(each, granted_folder) for each in list_ancestors(mount, names))):
        folder = f"{path}/".removeprefix(f"{mount}{_ROUTE}/")
        if name := build_common_path(names, f"{folder}*"):
            operations = (Operation.SCAN,) if "/" in name.removeprefix(folder) else tuple(LISTS)
            reads = tuple(Query((Operation.READ,), mount + route + name) for route in _SECRET_ROUTES)
            query = Query(operations, path, equivalents=reads)
            yield TrialRequest(query, path, differences.EQUIVALENT_ROUTE, is_filtered=True)
