"""Serve the HTML manual below `/ui/manual/`, if it is installed. Each file is read on its first request."""

from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Final

from strongroom_node.sdk.response import EncodedResponse

ROOT: Final = "/ui/manual/"

_PACKAGE: Final = Path(__file__).resolve().parents[1]
_IS_CHECKOUT: Final = _PACKAGE.parent.name == "node" and (_PACKAGE.parents[1] / "build_version.py").is_file()
DIRECTORY: Final = _PACKAGE.parents[1] / "build" / "site" if _IS_CHECKOUT else _PACKAGE / "site"
"""The manual's directory.

In an installation it is inside the package, because directories outside the package may be writable by other users.
"""

_CONTENT_TYPES: Final = {
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".json": "application/json",
    ".png": "image/png",
    ".svg": "image/svg+xml",
}
CONTENT_SECURITY_POLICY: Final = (
    "sandbox allow-scripts allow-popups allow-popups-to-escape-sandbox; default-src 'none'; script-src 'self'; "
    "style-src 'self' 'unsafe-inline'; img-src 'self' data:; connect-src 'self'; worker-src blob:; form-action 'none'; "
    "frame-ancestors 'none'; base-uri 'none'"
)
"""The manual's CSP. Without `sandbox`, its third-party scripts would share the UI's origin and could read its token."""
_HEADERS: Final = {"Access-Control-Allow-Origin": "*"}
"""The CORS header that lets a sandboxed page, whose origin is opaque, load the search index. All files are public."""


def find_directory() -> Path | None:
    """Return the directory of the HTML manual, or None if the manual was not built."""
    return DIRECTORY if (DIRECTORY / "index.html").is_file() else None


def serve_manual(directory: Path, path: str, *, accepts_gzip: bool) -> EncodedResponse | None:
    """Return the response for a URL path at or below `ROOT`, or None if there is no such file."""
    if f"{path}/" == ROOT:
        return EncodedResponse(307, headers={"Location": ROOT})
    # The path only selects one of the listed files. Joining it to the directory would allow path traversal.
    files = _list_files(directory)
    name = path.removeprefix(ROOT) or "index.html"
    if name not in files or files[name].suffix not in _CONTENT_TYPES:
        return None
    gzip_file = files.get(f"{name}.gz") if accepts_gzip else None
    try:
        body = _read_file(gzip_file or files[name])
    except OSError:  # the package was replaced on disk
        return None
    headers = {**_HEADERS, "Content-Encoding": "gzip"} if gzip_file else _HEADERS
    return EncodedResponse(200, body, _CONTENT_TYPES[files[name].suffix], headers)


@cache
def _list_files(directory: Path) -> Mapping[str, Path]:
    return {path.relative_to(directory).as_posix(): path for path in directory.rglob("*")}


@cache
def _read_file(path: Path) -> bytes:
    """Read a file once. The cache is bounded by the manual's size, about 13 MB."""
    return path.read_bytes()
