"""The `Path` declarations of a plugin mount, selected by the plugin's special paths. No I/O."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any, Final

from strongroom_node.sdk.path import Handler, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

SECRET_KIND: Final = "plugin"
"""The secret type of every lease that a plugin issues."""

_HANDLE: Final[Handler] = lambda engine, request: engine.handle_request(request)  # noqa: E731 -- like the hooks below

CATCH_ALL: Final = Path(
    "{path*}",
    read=_HANDLE,
    head=_HANDLE,
    update=_HANDLE,
    patch=_HANDLE,
    delete=_HANDLE,
    list=_HANDLE,
    accepts_any_fields=True,
    where=Where.ACTIVE,
    side_effects=True,
    allowed_during_takeover_hold=False,
    resolve_declaration=lambda engine, request: engine.select_declaration(request),
    query_exists=lambda engine, request: engine.check_existence(request),
    on_help=lambda engine, request: engine.handle_help(request),
    help="Any path of the plugin.",
)
SUDO: Final = replace(CATCH_ALL, sudo=True)
UNAUTHENTICATED: Final = replace(CATCH_ALL, unauthenticated=True)


async def _fail(engine: Any, _request: Request) -> Response:
    raise engine.get_start_error()


UNAVAILABLE: Final = replace(
    CATCH_ALL,
    read=_fail,
    head=_fail,
    update=_fail,
    patch=_fail,
    delete=_fail,
    list=_fail,
    on_help=_fail,
    resolve_declaration=None,
    query_exists=None,
)
"""Any path of a plugin that cannot start. Only an authorized caller learns the plugin's name and the reason."""


def select_declaration(relative_path: str, *, sudo_paths: Iterable[str], unauthenticated_paths: Iterable[str]) -> Path:
    """Return the declaration of a path below the mount. A path in both lists needs sudo."""
    if any(matches_special_path(pattern, relative_path) for pattern in sudo_paths):
        return SUDO
    if any(matches_special_path(pattern, relative_path) for pattern in unauthenticated_paths):
        return UNAUTHENTICATED
    return CATCH_ALL


def matches_special_path(pattern: str, relative_path: str) -> bool:
    """Return whether a path matches a pattern, in which `+` is any one segment and a final `*` is any suffix."""
    is_prefix = pattern.endswith("*")
    pattern_segments = pattern.removesuffix("*").split("/")
    segments = relative_path.split("/")
    if len(segments) < len(pattern_segments) or (len(segments) > len(pattern_segments) and not is_prefix):
        return False
    if is_prefix and segments[len(pattern_segments) - 1].startswith(pattern_segments[-1]):
        pattern_segments.pop()
    return all(name in {"+", segment} for name, segment in zip(pattern_segments, segments, strict=False))
