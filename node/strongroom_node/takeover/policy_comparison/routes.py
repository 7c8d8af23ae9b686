"""The routes on which another server may select a different rule, and the requests that would show it. No I/O."""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from strongroom_node.auth.registry import load_auth_method
from strongroom_node.differences import policies as differences
from strongroom_node.differences.row import Difference
from strongroom_node.policy.query import Query
from strongroom_node.sdk.internal.named_paths import index_named_paths
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.canonical import PathCanonicalizer
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import LISTS, Operation
from strongroom_node.takeover.policy_comparison.added_routes import list_declarations
from strongroom_node.takeover.policy_comparison.examples import ANY_NAME, build_common_path
from strongroom_node.takeover.policy_comparison.index import PatternIndex
from strongroom_node.tokens import engine as tokens

_REMAINDER: Final = re.compile(r"\{\w+[+*]\}.*")
_PLACEHOLDER: Final = re.compile(r"\{\w+\}")
_POLICY_ROUTES: Final = ("policies/acl/{name+}", "policy/{name+}")
_MOUNT_ROUTES: Final = ("mounts/{path+}", "auth/{path+}")


class _SlashedRoute(NamedTuple):
    """A route whose operations the other servers also serve with a trailing slash. They reject writes with one."""

    pattern: str
    operations: tuple[Operation, ...] = (Operation.READ,)
    products: tuple[str, ...] = ("Vault", "OpenBao")


_SLASHED_KV_ROUTES: Final = (
    _SlashedRoute("metadata/*", (Operation.READ, Operation.DELETE)),
    _SlashedRoute("data/*", (Operation.DELETE,), ("OpenBao",)),
)
_SLASHED_ROUTES_BY_MOUNT: Final = {
    "identity/": (_SlashedRoute("oidc/config"),),
    "sys/": (
        *map(_SlashedRoute, ("host-info", "plugins/catalog", "policy", "policies/acl/*")),
        _SlashedRoute("policies/acl/*", (Operation.DELETE,), ("OpenBao",)),
        _SlashedRoute("policy/*", products=("Vault",)),
        _SlashedRoute("plugins/pins", products=("Vault",)),
    ),
}


class TrialRequest(NamedTuple):
    """A request to decide on both servers: `query` here, and `sent_path` on the other one.

    `gain` is the difference if only the other server allows it, and `loss` if only we do.
    """

    query: Query
    sent_path: str
    gain: Difference
    loss: Difference | None = None
    is_filtered: bool = False
    """Whether this is a detailed KV listing, whose equivalents read the metadata and the data of one of its secrets."""


@dataclass(frozen=True, slots=True)
class NamedRoute:
    """A route with a name that has several spellings. `pattern` is a policy's pattern for all its paths."""

    pattern: str
    declaration: Path
    canonicalizer: PathCanonicalizer

    def fold(self, pattern: str) -> str:
        """Return a pattern with its name in the usual spelling: in lower case, and without a trailing slash."""
        return self.canonicalizer.canonicalize(pattern).removesuffix("/")

    def narrow(self, pattern: str) -> str:
        """Replace a pattern's variable segments with the route's literal ones."""
        segments = pattern.split("/")
        for index, literal in enumerate(self.pattern.split("/")[: len(segments)]):
            if segments[index] in {"+", "{{}}"} and not literal.endswith("*"):
                segments[index] = literal
        return "/".join(segments)

    def iter_requests(self, first: str, second: str) -> Iterator[TrialRequest]:
        """Yield the spellings of a request that two patterns match here."""
        routes = [self.pattern]
        if self.declaration.pattern in _MOUNT_ROUTES:
            depth = max(first.count("/"), second.count("/")) - self.pattern.count("/")  # a mount path may have slashes
            routes += [self.pattern.replace("*", "+/" * count + "tune") for count in (depth, depth + 1) if count > 0]
        paths = (
            build_common_path(route, one, other)
            for route in routes
            for one in self._list_folded(first)
            for other in self._list_folded(second)
        )
        for path in dict.fromkeys(filter(None, paths)):
            if self.declaration.pattern in _MOUNT_ROUTES and path.endswith("/tune"):
                query = Query((Operation.READ, Operation.UPDATE), path, needs_sudo=self.declaration.sudo)
                yield TrialRequest(query, f"{path.removesuffix('tune')}{ANY_NAME}/tune", differences.INNER_TUNE_PATH)
            else:
                yield from self._iter_spellings(path, first, second)

    def _list_folded(self, pattern: str) -> list[str]:
        folded = self.fold(pattern)
        return [folded, folded[:-2]] if self.canonicalizer.has_slash and folded.endswith(("/*", "/+")) else [folded]

    def _iter_spellings(self, path: str, *patterns: str) -> Iterator[TrialRequest]:
        declaration = self.declaration
        operations = [each for each in declaration.handlers if each is not Operation.CREATE or declaration.exists]
        query = Query(tuple(operations), path, needs_sudo=declaration.sudo, canonicalizer=self.canonicalizer)
        gain = differences.TRAILING_SLASH if self.canonicalizer.has_slash else differences.NAME_CASE
        yield TrialRequest(query, path, gain, differences.GRANT_SPELLING)
        spellings = [f"{path}/"] if self.canonicalizer.has_slash else self._list_cases(path, patterns)
        for spelling in dict.fromkeys(spellings):
            if spelling != path:
                yield TrialRequest(query, spelling, gain, differences.REQUEST_SPELLING)
        if declaration.pattern in _POLICY_ROUTES:  # these are other names here
            yield TrialRequest(query, self.canonicalizer._replace(fold=" {}".format).canonicalize(path), gain)

    def _list_cases(self, path: str, patterns: Sequence[str]) -> list[str]:
        """Spell a path as each pattern does, and in a mixed case that no operator would think of denying."""
        spellings = [self.canonicalizer._replace(fold=fold).canonicalize(path) for fold in (str.upper, _mix_case)]
        for pattern in patterns:
            segments = path.split("/")
            for index, part in enumerate(pattern.removesuffix("*").split("/")[: len(segments)]):
                if segments[index].startswith(part.lower()):
                    segments[index] = part + segments[index][len(part) :]
            spellings.append("/".join(segments))
        return spellings


def _mix_case(name: str) -> str:
    return name.capitalize().swapcase()


class RouteIndex:
    """The routes of the mounts that a namespace's policies reach, by pattern."""

    def __init__(
        self,
        mounts: Iterable[tuple[str, Mount]],
        case_sensitive_paths: Sequence[str] = (),
        *,
        has_secret: Callable[[str, str], bool] = lambda _mount, _name: False,
    ) -> None:
        """Index mounts, each with its path relative to the namespace. A plugin's routes are unknown.

        `has_secret` returns whether a KV v2 secret exists, given its mount's path and its name, which may have
        `ANY_NAME` as a wildcard.
        """
        mounts = list(mounts)
        self._has_secret = has_secret
        self._slashed_routes = PatternIndex(
            (path + route.pattern, (path, route)) for path, mount in mounts for route in _list_slashed_routes(mount)
        )
        self._tune_prefixes = PatternIndex(
            (f"{prefix}+/*", prefix)
            for path, mount in mounts
            for route in (("sys/mounts/", "sys/") if mount.is_auth else ("sys/mounts/",))
            for prefix in [path.removesuffix(mount.path) + route + mount.path]
        )
        declared = {path: tuple(_list_routes(mount)) for path, mount in mounts if not mount.is_external}
        routes = [(path, each) for path, declarations in declared.items() for each in declarations if each.needs_policy]
        self._mounts = PatternIndex((f"{path}*", path) for path in declared)
        self._listings = PatternIndex(
            (pattern, each)
            for path, each in routes
            if each.list or each.scan
            for pattern in _list_folder_patterns(path, each)
        )
        self._overridden_fields = PatternIndex(
            (_build_pattern(path, each), name)
            for path, each in routes
            for field in each.fields.values()
            for name in field.alias_of
        )
        named_routes = (
            NamedRoute(_build_pattern(path, each), each, named.spelling.with_mount(path))
            for path, each in routes
            if each.reaches is None and path not in case_sensitive_paths
            for named in index_named_paths([each]).values()
        )
        self._named_routes = PatternIndex((route.pattern, route) for route in named_routes)

    def find_named_routes(self, pattern: str) -> list[NamedRoute]:
        """Return the routes on which a pattern may match only some spellings of a name."""
        depth = pattern.removesuffix("/*").count("/")
        routes = self._named_routes.find(pattern.removesuffix("/"))
        return [route for route in routes if depth >= route.canonicalizer.first]

    def iter_inner_tune_requests(self, pattern: str) -> Iterator[TrialRequest]:
        """Yield a request for each mount of which a pattern matches an inner tune path, but not the mount's own."""
        for prefix in self._tune_prefixes.find(pattern):
            if build_common_path(pattern, f"{prefix}tune"):
                continue
            depth = pattern.count("/") - prefix.count("/") + pattern.endswith("*")
            if path := build_common_path(pattern, prefix + "+/" * depth + "tune"):
                query = Query((Operation.READ, Operation.UPDATE), f"{prefix}tune")
                yield TrialRequest(query, path, differences.INNER_TUNE_PATH)

    def iter_slashed_requests(self, pattern: str, product: str, *, needs_secret: bool) -> Iterator[TrialRequest]:
        """Yield the requests that a pattern matches, and that only the other server also serves with a slash.

        There, a rule for `kv/metadata/a/` decides whether the secret `a` is read or deleted. With `needs_secret`,
        only the requests for existing secrets count.
        """
        if needs_secret and "{{" in pattern:  # a template names one folder for each caller, not every secret
            return
        for mount_path, route in self._slashed_routes.find(pattern):
            path = build_common_path(mount_path + route.pattern, pattern)
            if path is None or product not in route.products:
                continue
            name = path.removeprefix(mount_path).partition("/")[2]
            if not needs_secret or (route in _SLASHED_KV_ROUTES and self._has_secret(mount_path, name)):
                yield TrialRequest(Query(route.operations, path), f"{path}/", differences.TRAILING_SLASH)

    def find_overridden_fields(self, pattern: str) -> list[str]:
        """Return the parameters that another field sets or overrides, on the routes that a pattern matches."""
        return self._overridden_fields.find(pattern)

    def list_listing_requests(self, folder: str) -> list[TrialRequest]:
        """Return the listings of a folder, given without its slash. Unless a built-in mount has it, assume one."""
        pattern = folder.replace(ANY_NAME, "{{}}")
        needs_sudo = {declaration.sudo for declaration in self._listings.find(pattern)}
        if not self._mounts.find(f"{folder}/"):
            needs_sudo = {False}
        queries = (Query(tuple(LISTS), folder, needs_sudo=each) for each in needs_sudo)
        return [
            TrialRequest(query, folder, differences.WITHHELD_LISTING, differences.GRANTED_LISTING) for query in queries
        ]


def _is_kv_v2(mount: Mount) -> bool:
    return mount.type == "kv" and (mount.options or {}).get("version") == "2"


def _list_slashed_routes(mount: Mount) -> Sequence[_SlashedRoute]:
    return _SLASHED_KV_ROUTES if _is_kv_v2(mount) else _SLASHED_ROUTES_BY_MOUNT.get(mount.path, ())


def _list_routes(mount: Mount) -> Iterable[Path]:
    if mount.path == "auth/token/":
        return tokens.PATHS
    if mount.path == "cubbyhole/":  # a token reaches only what it has written itself
        return ()
    if _is_kv_v2(mount):  # its catch-all route only returns a warning
        return (each for each in list_declarations(mount) if not each.pattern.startswith("{"))
    return load_auth_method(mount.type).paths if mount.is_auth else list_declarations(mount)


def _build_pattern(mount_path: str, declaration: Path) -> str:
    return mount_path + _PLACEHOLDER.sub("+", _REMAINDER.sub("*", declaration.pattern))


def _list_folder_patterns(mount_path: str, declaration: Path) -> list[str]:
    pattern = _build_pattern(mount_path, declaration).removesuffix("/")
    return [pattern, pattern.removesuffix("/*")] if declaration.pattern.endswith("*}") else [pattern]
