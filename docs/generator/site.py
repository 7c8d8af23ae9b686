"""Check the manual's site, and write it to `build/site`. A server renders the same files, but checks nothing."""

import os
import shutil
from pathlib import Path
from urllib.parse import unquote, urlsplit

from docs.generator.references import DOCS, build_pages
from strongroom_node.cli.manual_links import iter_link_targets, list_manual_files
from strongroom_node.manual.markdown import ManualInvalid
from strongroom_node.manual.navigation import build_navigation, is_listed
from strongroom_node.manual.page import render_page
from strongroom_node.manual.site import format_file_name, render_site
from strongroom_node.manual.sources import Sources, load_sources

PROJECT = DOCS.parent
SITE = PROJECT / "build" / "site"


def build_site() -> Path:
    """Build the site, and return its first page. Raises ManualInvalid, and then leaves no site."""
    shutil.rmtree(SITE, ignore_errors=True)
    if outdated := [path.name for path, text in build_pages().items() if path.read_text("utf-8") != text]:
        raise ManualInvalid(f"run `make docs`, because these pages are outdated: {', '.join(outdated)}")
    check_link_targets(PROJECT)
    sources = load_sources(PROJECT)
    check_navigation(sources)
    check_anchors(sources)
    for name, content in render_site(sources):
        (SITE / name).parent.mkdir(parents=True, exist_ok=True)
        (SITE / name).write_bytes(content)
    return SITE / "index.html"


def check_link_targets(project: Path) -> None:
    """Raise ManualInvalid if a page links to a file that does not exist."""
    for path in (*list_manual_files(project / "docs"), *list_manual_files(project / "deploy")):
        for target in iter_link_targets(path, path.read_text("utf-8")) if path.suffix == ".md" else ():
            if not target.exists():
                raise ManualInvalid(f"{path} links to {target}, which does not exist")


def check_navigation(sources: Sources) -> None:
    """Raise ManualInvalid if the navigation lacks a page."""
    listed = {page for entry in build_navigation(sources.pages) for page in entry.list_pages()}
    missing = (page for page in sources.pages.keys() - listed if is_listed(page))
    if names := ", ".join(sorted(str(page).lstrip("/") for page in missing)):
        raise ManualInvalid(f"these pages are not in the navigation; link to them in docs/README.md: {names}")


def check_anchors(sources: Sources) -> None:
    """Raise ManualInvalid if a link leads to a heading that the site lacks."""
    pages = {format_file_name(path): render_page(sources.read_text(path)) for path in sources.pages}
    anchors = {(name, section.anchor) for name, page in pages.items() for section in page.sections}
    for name, page in pages.items():
        for url in map(urlsplit, page.links):
            target = os.path.normpath(Path(name).parent / url.path) if url.path else name
            if url.fragment and not url.scheme and (target, unquote(url.fragment)) not in anchors:
                raise ManualInvalid(f"{name} links to {url.geturl()}, but the anchor does not exist")
