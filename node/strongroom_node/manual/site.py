"""Assemble the site's files: each page in the theme's frame, the images, the theme and the search index."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from html import escape
from pathlib import Path
from string import Template
from typing import Final

from strongroom_node.manual.navigation import Entry, build_navigation, is_listed, read_title
from strongroom_node.manual.page import Page, convert_link, render_page
from strongroom_node.manual.sources import ROOT, Sources

_THEME: Final = Path(__file__).with_name("theme")
_ASSETS: Final = ("logo.svg", "manual.css", "manual.js", "search.js")
_TASKS: Final = ROOT / "tasks.md"
"""The search treats the text of each link on this page as a second heading of its target."""


def render_site(sources: Sources, first_name: str = "") -> Iterator[tuple[str, bytes]]:
    """Yield the relative path and the content of each file, with the page `first_name` before the other pages.

    Raises ManualInvalid.
    """
    yield from ((f"assets/{name}", (_THEME / name).read_bytes()) for name in _ASSETS)
    yield from ((format_file_name(path), content) for path, content in sources.images.items())
    frame = Template((_THEME / "page.html").read_text("utf-8"))
    navigation = build_navigation(sources.pages)
    pages = {}
    for path in sorted(sources.pages, key=lambda path: format_file_name(path) != first_name):
        page = pages[path] = render_page(sources.read_text(path))
        # Links are relative, so that the site also works from files, and below any path.
        root = "../" * (len(path.relative_to(ROOT).parts) - 1)
        html = frame.substitute(
            title=escape(read_title(path, sources.pages[path])),
            root=root,
            navigation=_format_navigation(navigation, path, root),
            content=page.html,
            outline=_format_outline(page),
        )
        yield format_file_name(path), html.encode()
    listed_pages = {path: page for path, page in pages.items() if is_listed(path)}
    yield "assets/index.js", _format_search_index(listed_pages, sources.pages.get(_TASKS, "")).encode()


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


def _format_search_index(pages: Mapping[Path, Page], tasks: str) -> str:
    """Format the sections as a script, because a page that is sandboxed or opened from a file cannot fetch JSON."""
    sections = [
        {
            "url": format_file_name(path) + (f"#{section.anchor}" if section.level > 1 else ""),
            "page": page.sections[0].title,
            "title": section.title,
            "text": " ".join(" ".join(section.texts).split()),
        }
        for path, page in sorted(pages.items())
        if path != _TASKS
        for section in page.sections
    ]
    section_by_url = {section["url"]: section for section in sections}
    for task, link in re.findall(r"\[([^]]+)\]\(([^)]+)\)", tasks):
        if target := section_by_url.get(convert_link(link)):
            sections.append({**target, "title": task, "text": target["text"].partition(". ")[0]})
    return f"globalThis.manualSections = {json.dumps(sections)};\n"
