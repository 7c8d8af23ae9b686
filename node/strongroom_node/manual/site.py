"""Assemble the site's files: each page in the theme's frame, the images, the theme and the search index."""

import json
from collections.abc import Iterable, Mapping
from html import escape
from pathlib import Path
from string import Template
from typing import Final

from strongroom_node.manual.navigation import UNLISTED_DIRECTORY, Entry, build_navigation, read_title
from strongroom_node.manual.page import Page, convert_link, render_page
from strongroom_node.manual.sources import ROOT, Sources

_THEME: Final = Path(__file__).with_name("theme")
_ASSETS: Final = ("logo.svg", "manual.css", "manual.js", "search.js")


def render_site(sources: Sources) -> dict[str, bytes]:
    """Return the content of each file of the site by its relative path. Raises ManualInvalid."""
    files = {f"assets/{name}": (_THEME / name).read_bytes() for name in _ASSETS}
    files |= {format_file_name(path): content for path, content in sources.images.items()}
    frame = Template((_THEME / "page.html").read_text("utf-8"))
    navigation = build_navigation(sources.pages)
    pages = {path: render_page(text) for path, text in sources.pages.items()}
    for path, page in pages.items():
        # Links are relative, so that the site also works from files, and below any path.
        root = "../" * (len(path.relative_to(ROOT).parts) - 1)
        files[format_file_name(path)] = frame.substitute(
            title=escape(read_title(path, sources.pages[path])),
            root=root,
            navigation=_format_navigation(navigation, path, root),
            content=page.html,
            outline=_format_outline(page),
        ).encode()
    files["assets/index.js"] = _format_search_index(pages).encode()
    return files


def format_file_name(path: Path) -> str:
    """Return the name of a source's file in the site."""
    return convert_link(path.relative_to(ROOT).as_posix())


def _format_navigation(entries: Iterable[Entry], current: Path, root: str) -> str:
    items = []
    for entry in entries:
        link = ""
        if entry.page:
            marker = ' aria-current="page"' if entry.page == current else ""
            label = "Overview" if entry.children else escape(entry.title)
            link = f'<a href="{root}{format_file_name(entry.page)}"{marker}>{label}</a>'
        if entry.children:
            state = " open" if current in entry.list_pages() else ""
            children = _format_navigation(entry.children, current, root)
            link = f"<details{state}><summary>{escape(entry.title)}</summary>{link}{children}</details>"
        items.append(link)
    return "".join(items)


def _format_outline(page: Page) -> str:
    sections = (section for section in page.sections if section.level == 2)
    labels = {section.anchor: escape(section.title).replace("/", "/<wbr>") for section in sections}
    return "".join(f'<a href="#{anchor}">{label}</a>' for anchor, label in labels.items())


def _format_search_index(pages: Mapping[Path, Page]) -> str:
    """Format the sections as a script, because a page that is sandboxed or opened from a file cannot fetch JSON."""
    sections = [
        {
            "url": format_file_name(path) + (f"#{section.anchor}" if section.level > 1 else ""),
            "page": page.sections[0].title,
            "title": section.title,
            "text": " ".join(" ".join(section.texts).split()),
        }
        for path, page in pages.items()
        if not path.is_relative_to(UNLISTED_DIRECTORY)
        for section in page.sections
    ]
    return f"globalThis.manualSections = {json.dumps(sections)};\n"
