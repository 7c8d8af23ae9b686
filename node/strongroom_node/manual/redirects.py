"""Parse `docs/redirects.txt`, which keeps the links to a moved page or section working.

A browser does not send the anchor to the server, and the site also works from files. Each page therefore carries
its own redirects, and `theme/manual.js` follows them.
"""

from collections.abc import Mapping
from typing import Final

from strongroom_node.manual.markdown import ManualInvalid
from strongroom_node.manual.page import convert_link

REDIRECTS_FILE: Final = "docs/redirects.txt"
WHOLE_PAGE: Final = ""
"""The anchor under which the redirect of a removed page is stored."""

Redirects = Mapping[str, Mapping[str, str]]
"""The new URL by the old HTML file and anchor. Files and URLs are relative to the root of the site."""


def parse_redirects(text: str) -> Redirects:
    """Parse lines with an old and a new Markdown link. Raises ManualInvalid."""
    redirects: dict[str, dict[str, str]] = {}
    for line in text.splitlines():
        if not line.strip() or line.startswith("#"):
            continue
        links = [convert_link(link) for link in line.split()]
        if len(links) != 2 or not all(link.partition("#")[0].endswith(".html") for link in links):
            raise ManualInvalid(f"{REDIRECTS_FILE} needs an old and a new page in this line: {line}")
        name, _, anchor = links[0].partition("#")
        redirects.setdefault(name, {})[anchor] = links[1]
    return redirects
