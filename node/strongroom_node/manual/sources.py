"""Collect the manual's sources: the pages and images of `docs/` and `deploy/`, and the generated API pages."""

import re
from pathlib import Path
from typing import Final, NamedTuple

from strongroom_node.cli.manual_links import list_manual_files, list_release_pages, relocate_links
from strongroom_node.manual.api import API, build_api_page, list_apis

ROOT: Final = Path("/")
"""The root of the site. The paths of sources are below it, and do not refer to the file system."""


class Sources(NamedTuple):
    """The Markdown text of each page and the content of each image, by their paths in the site."""

    pages: dict[Path, str]
    images: dict[Path, bytes]
    apis: dict[Path, API]
    """The generated pages, of which `pages` has only the title."""

    def read_text(self, path: Path) -> str:
        """Return the complete text of a page. Raises ManualInvalid."""
        return build_api_page(self.apis[path]) if path in self.apis else self.pages[path]


def load_sources(project: Path) -> Sources:
    """Read the files below `project`, and add the API pages."""
    sources = read_files(project)
    _add_api_pages(sources)
    return sources


def read_files(project: Path) -> Sources:
    """Read the pages and images below `project`, and adapt their links to the site's layout."""
    destinations = {
        path: target / path.relative_to(project / name)
        for name, target in (("docs", ROOT), ("deploy", ROOT / "deploy"))
        for path in list_manual_files(project / name)
    }
    destinations |= {path: ROOT / path.relative_to(project) for path in list_release_pages(project)}
    sources = Sources({}, {}, {})
    for path, destination in destinations.items():
        if path.suffix == ".md":
            sources.pages[destination] = relocate_links(path, destinations, project)
        else:
            sources.images[destination] = path.read_bytes()
    return sources


def _add_api_pages(sources: Sources) -> None:
    """Add the API pages, and link to them from their index and from the first paragraph of their guides."""
    index = ROOT / "reference/api/README.md"
    pages = sources.pages
    apis = list_apis()
    for api in apis:
        path = index.with_name(f"{api.name}.md")
        pages[path] = f"# API: {api.title}"
        sources.apis[path] = api
    for guide in {api.guide for api in apis if api.guide}:
        links = ", ".join(f"[{api.title}](../api/{api.name}.md)" for api in apis if api.guide == guide)
        path = ROOT / "reference" / guide
        pages[path] = re.sub(r"(?m)^# .+", rf"\g<0>\n\nAPI reference: {links}", pages[path], count=1)
    pages[index] += "\n## Pages\n\n" + "".join(f"- [{api.title}]({api.name}.md)\n" for api in apis)
