"""The site's navigation, derived from the manual's first page so that there is only one list of pages.

Each `##` heading is a section, and a table row whose first cell has no link is a subsection. A linked `README.md`
brings in the other pages of its directory.
"""

import re
from collections.abc import Collection, Iterable
from pathlib import Path

from docs.generator.markdown import ManualInvalid
from strongroom_node.cli.manual_links import iter_link_targets

Entries = list["str | dict[str, str | Entries]"]
"""Zensical's format: a page's path, or a title with a path or with further entries."""

UNLISTED_DIRECTORY = "adr"
"""The decision records are built because pages link to them, but are in neither the navigation nor the search."""


def build_navigation(root: Path, pages: Collection[Path]) -> Entries:
    """Return the navigation of the pages below `root`. Raises ManualInvalid if it lacks one."""
    index = root / "README.md"
    pending = {page for page in pages if page != index and not page.is_relative_to(root / UNLISTED_DIRECTORY)}
    listed = set(iter_link_targets(index, index.read_text("utf-8")))

    def list_entries(targets: Iterable[Path]) -> Entries:
        entries: Entries = []
        for target in targets:
            if target not in pending:
                continue
            pending.remove(target)
            content, path = target.read_text("utf-8"), target.relative_to(root).as_posix()
            siblings = [page for page in sorted(pending - listed) if page.parent == target.parent]
            children = list_entries(siblings) if target.name == index.name else []
            title = read_title(target, content)
            entries.append({title: [path, *children]} if children else {title.removeprefix("API: "): path})
        return entries

    navigation: Entries = [{"Home": index.name}]
    for heading, body in re.findall(r"(?ms)^## ([^\n]+)\n(.*?)(?=^## |\Z)", index.read_text("utf-8")):
        section: Entries = []
        for line in body.splitlines():
            entries = list_entries(iter_link_targets(index, line))
            label = re.match(r"\| ([^|\[]+) \|", line)
            section += [{label[1]: entries}] if label and len(entries) > 1 else entries
        navigation += [{heading: section}] if section else []
    if pending:
        names = sorted(str(page.relative_to(root)) for page in pending)
        raise ManualInvalid(
            f"these pages are not in the navigation; link to them in docs/README.md: {', '.join(names)}"
        )
    return navigation


def read_title(page: Path, content: str) -> str:
    """Return a page's first heading as plain text. Raises ManualInvalid."""
    heading = re.search(r"(?m)^# (.+)$", content)
    if heading is None:
        raise ManualInvalid(f"{page.name} has no title")
    return heading[1].replace("`", "")
