"""Keep the links of the manual's Markdown pages valid when the pages are copied out of the source tree."""

import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import is_file, list_matching, path_exists, walk_files

_CODE_OR_LINK: Final = re.compile(
    r"^ *```.*?^ *```|`[^`\n]*`|\[(?P<text>(?:`[^`\n]*`|[^][`])*)\]\((?P<path>[^)#:\s]+)(?P<anchor>#[^)\s]*)?\)",
    re.DOTALL | re.MULTILINE,
)
"""Matches a relative link, and also code, so that nothing inside code is taken for a link."""
_SUFFIXES: Final = frozenset({".md", ".png", ".svg"})


def find_manual_root() -> Path:
    """Return the directory that contains `deploy/` and `docs/`: the installed package, or the root of a checkout.

    An installation never looks outside the package, because other users may be able to write there.
    """
    package = Path(__file__).resolve().parents[1]
    is_checkout = package.parent.name == "node" and is_file(package.parents[1] / "build_version.py")
    return package.parents[1] if is_checkout else package


def list_manual_files(directory: Path) -> list[Path]:
    """List the pages and images below a directory."""
    return sorted(path for path in map(Path, walk_files(directory)) if path.suffix in _SUFFIXES)


def list_release_pages(root: Path) -> list[Path]:
    """List the pages outside `docs/` that an operator needs for an upgrade."""
    pages = filter(path_exists, (root / "CHANGELOG.md", root / "SECURITY.md"))
    return [*pages, *list_matching(root / "release-notes", "*.md")]


def iter_link_targets(page: Path, text: str) -> Iterator[Path]:
    """Yield the file that each relative link in `text` refers to. `page` is the file that contains `text`."""
    return (_resolve(page, link["path"]) for link in _CODE_OR_LINK.finditer(text) if link["path"])


def relocate_links(page: Path, destinations: Mapping[Path, Path], project: Path) -> str:
    """Return a page's text with links that are valid once each file has been copied to its destination.

    A link to a file that is not copied becomes text, which names the file relative to `project`.
    """

    def relocate(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        target = _resolve(page, link["path"])
        if target / "README.md" in destinations:
            target /= "README.md"
        if target in destinations:
            relative_path = os.path.relpath(destinations[target], destinations[page].parent)
            return f"[{link['text']}]({relative_path}{link['anchor'] or ''})"
        name = os.path.relpath(target, project)
        return f"`{name}`" if name.endswith(link["text"].strip("`/")) else f"{link['text']} (`{name}` in the source)"

    return _CODE_OR_LINK.sub(relocate, page.read_text("utf-8"))


def _resolve(page: Path, link_path: str) -> Path:
    return Path(os.path.normpath(page.parent / link_path))
