"""Serve the web UI from memory. It needs no token and is never forwarded, so it also works on a sealed node."""

import base64
import gzip
import hashlib
import re
from collections.abc import Coroutine, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any, Final

from strongroom_client.common.paths import walk_files
from strongroom_node.core.components import Components
from strongroom_node.http import manual
from strongroom_node.http.errors import encode_error_body
from strongroom_node.http.wire.head import RequestHead
from strongroom_node.sdk.response import EncodedResponse

DIRECTORY: Final = Path(__file__).parents[1] / "ui"
ROOT: Final = "/ui/"

_UI_TARGET: Final = re.compile(r"/(?:ui(?:/[^?]*)?)?(?=\?|$)")
_VAULT_PAGE: Final = re.compile(r"/ui/vault(?!.*/\.\.(/|$))(/.*)?")
"""The URLs of Vault's UI: OIDC callbacks, the OIDC provider's login, and bookmarks. Each is served `index.html`."""
_ACCEPTS_GZIP: Final = re.compile(r"\bgzip\b(?!\s*;\s*q=0(\.0*)?\s*(,|$))", re.IGNORECASE)
_CSP_HEADER: Final = "Content-Security-Policy"
_CSP_TEMPLATE: Final = (
    "default-src 'none'; script-src 'self'; style-src 'sha256-{style_hash}'; img-src 'self' data:; connect-src 'self'; "
    "form-action 'none'; frame-ancestors 'none'; base-uri 'none'; require-trusted-types-for 'script'; "
    "trusted-types 'none'"
)
_PASSKEY_PAGE: Final = "/ui/vault/passkey"
"""The page that signs a challenge for the CLI. Only it may submit a form, and only to the user's own computer."""
_NOT_FOUND: Final = EncodedResponse(404, encode_error_body(()))
_DISABLED: Final = EncodedResponse(
    404, encode_error_body(("the web UI is disabled; set `ui = true` in the configuration",))
)


@dataclass(frozen=True, slots=True)
class Assets:
    """The response for each path, uncompressed and compressed, and the security headers of all responses."""

    uncompressed: Mapping[str, EncodedResponse]
    compressed: Mapping[str, EncodedResponse]
    headers: Mapping[str, str]


@cache
def load_assets(*, disable_session_storage: bool) -> Assets:
    """Read and compress all files once, so that a package upgrade on disk cannot mix two versions."""
    files = sorted(map(Path, walk_files(DIRECTORY)), key=lambda path: (path.name != "app.css", path))
    style = "".join(path.read_text("utf-8") for path in files if path.suffix == ".css")
    page = (DIRECTORY / "index.html").read_text("utf-8").replace("<style></style>", f"<style>{style}</style>")
    if disable_session_storage:
        page = page.replace("<title>", '<meta name="disable-session-storage">\n<title>', 1)
    uncompressed = dict.fromkeys(
        (ROOT, f"{ROOT}index.html"), EncodedResponse(200, page.encode(), "text/html; charset=utf-8")
    )
    for module in (file for file in files if file.suffix == ".js"):
        path = ROOT + module.relative_to(DIRECTORY).as_posix()
        uncompressed[path] = EncodedResponse(200, module.read_bytes(), "text/javascript; charset=utf-8")
    compressed = {
        path: EncodedResponse(200, gzip.compress(file.body, 6), file.content_type, {"Content-Encoding": "gzip"})
        for path, file in uncompressed.items()
    }
    style_hash = base64.b64encode(hashlib.sha256(style.encode()).digest()).decode()
    headers = {
        _CSP_HEADER: _CSP_TEMPLATE.format(style_hash=style_hash),
        "X-Content-Type-Options": "nosniff",
        "Referrer-Policy": "no-referrer",
        "Vary": "Accept-Encoding",
    }
    return Assets(uncompressed, compressed, headers)


def serve_ui(
    assets: Assets | None, head: RequestHead, components: Components
) -> EncodedResponse | Coroutine[Any, Any, EncodedResponse] | None:
    """Return the response to a request for `/` or below `/ui`, or None for any other request.

    `assets` is None if the UI is disabled.
    """
    target = _UI_TARGET.match(head.target)
    if target is None:
        return None
    if assets is None:
        return _DISABLED
    headers = dict(assets.headers)
    if _is_manual(target[0]):
        headers[_CSP_HEADER] = manual.CONTENT_SECURITY_POLICY
    elif target[0] == _PASSKEY_PAGE:
        headers[_CSP_HEADER] = headers[_CSP_HEADER].replace("form-action 'none'", "form-action http://127.0.0.1:*")
    if not components.barrier.is_sealed:
        builtin_names = {name.lower(): name for name in headers}
        for name, values in components.settings.read("ui-headers").items():
            # Browsers enforce every policy in a list, so an operator's policy can only tighten the built-in one.
            builtin_policies = [headers[_CSP_HEADER]] if name.lower() == _CSP_HEADER.lower() else []
            headers[builtin_names.get(name.lower(), name)] = ", ".join([*builtin_policies, *values])
    if head.method not in {"GET", "HEAD"}:
        return _NOT_FOUND.with_headers(headers)
    accepts_gzip = _ACCEPTS_GZIP.search(head.headers.get("Accept-Encoding", "")) is not None
    if _is_manual(target[0]):
        return _serve_manual(target[0], headers, accepts_gzip=accepts_gzip)
    return _select_response(assets, target[0], accepts_gzip=accepts_gzip).with_headers(headers)


async def _serve_manual(path: str, headers: Mapping[str, str], *, accepts_gzip: bool) -> EncodedResponse:
    return (await manual.MANUAL.serve(path, accepts_gzip=accepts_gzip) or _NOT_FOUND).with_headers(headers)


def _is_manual(path: str) -> bool:
    return f"{path}/".startswith(manual.ROOT)


def _select_response(assets: Assets, path: str, *, accepts_gzip: bool) -> EncodedResponse:
    if path in {"/", "/ui"}:
        return EncodedResponse(307, headers={"Location": ROOT})
    files = assets.compressed if accepts_gzip else assets.uncompressed
    return files.get(ROOT if _VAULT_PAGE.fullmatch(path) else path, _NOT_FOUND)
