"""Route a request that is described, not sent, as the pipeline would: find its declaration and its canonical path."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from string import Formatter

from strongroom_node.core.mounts.router import Route, Router, trim_trailing_slash
from strongroom_node.policy.query import Query
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.fields import FieldInvalid
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation
from strongroom_node.sdk.treatment import NamespaceFrom
from strongroom_storage.entry import KEY_BYTES_MAX


@dataclass(frozen=True, slots=True)
class RoutedQuery:
    """A query with what its route declares. `route` is None if no mount serves the path."""

    query: Query
    route: Route | None = None
    declaration: Path | None = None
    captures: dict[str, str] = field(default_factory=dict)

    @property
    def is_handled_at_home(self) -> bool:
        """Return whether the namespace of the caller's token handles the request, whichever one it addresses."""
        return self.declaration is not None and self.declaration.namespace_from is NamespaceFrom.CALLER


def find_route(router: Router, path: str) -> Route | None:
    """Return the route of a path, or None if it has no mount or the mount's plugin is not installed."""
    try:
        return router.find(path)
    except NotFound:
        return None


def route_query(route: Route | None, query: Query, *, finds_equivalents: bool = True) -> RoutedQuery:
    """Complete a query, whose path is spelled as a client sends it, from the declaration that it matches."""
    if route is None:
        return RoutedQuery(query)
    operations, path = query.operations, query.path
    if route.mount.config.trim_request_trailing_slashes:
        path = trim_trailing_slash(path, operations[0])
    match = route.match(path[len(route.mount.path) :], operations[-1])
    if match is None:
        return RoutedQuery(replace(query, path=path), route)
    declaration, captures = match
    if (named_path := route.canonicalizable_paths.get(id(declaration))) is not None:
        path, captures = route.canonicalize_captures(named_path, captures, operations[0])
    if Operation.CREATE in operations and not has_existence_check(declaration):
        operations = (Operation.UPDATE,)
    query = Query(
        operations, path, query.parameters, query.wrap_ttl, has_unknown_parameters=query.has_unknown_parameters
    )
    query = apply_declaration(route, declaration, captures, query, finds_equivalents=finds_equivalents)
    return RoutedQuery(query, route, declaration, captures)


def has_existence_check(declaration: Path) -> bool:
    """Return whether a write may be a create. Otherwise every write is an update."""
    return bool(declaration.exists or declaration.query_exists or declaration.resolve_declaration)


def apply_declaration(
    route: Route, declaration: Path, captures: Mapping[str, str], query: Query, *, finds_equivalents: bool = True
) -> Query:
    """Complete a query whose path has been matched and canonicalized."""
    has_equivalents = finds_equivalents and declaration.equivalents
    return Query(
        query.operations,
        query.path,
        query.parameters,
        query.wrap_ttl,
        declaration.fields,
        declaration.sudo,
        route.find_canonicalizer(declaration),
        tuple(_route_equivalents(route, declaration, captures, query)) if has_equivalents else (),
        query.has_unknown_parameters,
        isinstance(declaration.reaches, tuple) and Reach.OVERRIDES_BROADER_DENY in declaration.reaches,
    )


def _route_equivalents(route: Route, declaration: Path, captures: Mapping[str, str], query: Query) -> Iterator[Query]:
    for declared in declaration.equivalents:
        if not declared.restricts(query.operations[0]):
            continue
        operation, template = declared.operation, declared.path
        names = (name for _, name, _, _ in Formatter().parse(template) if name)
        values = {name: captures.get(name) or _read_field(declaration, query, name) for name in names}
        if all(values.values()):  # otherwise the request does not name that object
            equivalent = replace(query, operations=(operation,), path=route.mount.path + template.format_map(values))
            yield route_query(route, equivalent, finds_equivalents=False).query


def _read_field(declaration: Path, query: Query, name: str) -> str:
    """Return a request field as the handler will get it, or "" if it is absent, invalid or too long for a name.

    Matching a body of many megabytes against the rules would block the event loop.
    """
    value = query.parameters.get(name)
    try:
        text = "" if value is None else str(declaration.fields[name].coerce(value))
    except FieldInvalid:
        return ""
    return text if len(text) <= KEY_BYTES_MAX else ""
