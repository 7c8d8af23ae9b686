"""The site's navigation, derived from the manual's first page so that there is only one list of pages.

Each `##` heading is a section, and a table row whose first cell has no link is a subsection. A linked `README.md`
brings in the other pages of its directory.
"""

import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from strongroom_node.cli.manual_links import iter_link_targets
from strongroom_node.manual.markdown import ManualInvalid
from strongroom_node.manual.sources import ROOT

INDEX: Final = ROOT / "README.md"
_UNLISTED_DIRECTORIES: Final = frozenset({ROOT / "design", ROOT / "release-notes"})
"""These pages are built because others link to them, but are in neither the navigation nor the search."""


class Entry(NamedTuple):
    """An entry of the navigation: a page, a group of further entries, or both."""

    title: str
    page: Path | None
    children: tuple[Entry, ...] = ()

    def list_pages(self) -> list[Path]:
        """List the pages of this entry and its descendants."""
        own = [self.page] if self.page else []
        return own + [page for child in self.children for page in child.list_pages()]


def is_listed(page: Path) -> bool:
    """Return whether a page belongs in the navigation and the search."""
    return page.parent not in _UNLISTED_DIRECTORIES


def build_navigation(pages: Mapping[Path, str]) -> list[Entry]:
    """Return the navigation of the pages that the first page leads to. Raises ManualInvalid."""
    pending = {page for page in pages if page != INDEX and is_listed(page)}
    listed = set(iter_link_targets(INDEX, pages[INDEX]))

    def list_entries(targets: Iterable[Path]) -> tuple[Entry, ...]:
        entries = []
        for target in targets:
            if target not in pending:
                continue
            pending.remove(target)
            siblings = [page for page in sorted(pending - listed) if page.parent == target.parent]
            children = list_entries(siblings) if target.name == INDEX.name else ()
            entries.append(Entry(read_title(target, pages[target]).removeprefix("API: "), target, children))
        return tuple(entries)

    navigation = [Entry("Home", INDEX)]
    for heading, body in re.findall(r"(?ms)^## ([^\n]+)\n(.*?)(?=^## |\Z)", pages[INDEX]):
        section: list[Entry] = []
        for line in body.splitlines():
            entries = list_entries(iter_link_targets(INDEX, line))
            label = re.match(r"\| ([^|\[]+) \|", line)
            section += [Entry(label[1], None, entries)] if label and len(entries) > 1 else entries
        navigation += [Entry(heading, None, tuple(section))] if section else []
    return navigation


def read_title(page: Path, content: str) -> str:
    """Return a page's first heading as plain text. Raises ManualInvalid."""
    heading = re.search(r"(?m)^# (.+)$", content)
    if heading is None:
        raise ManualInvalid(f"{page.name} has no title")
    return heading[1].replace("`", "")
