"""The links that a released server, command, alert or deployment file prints still lead to their subject.

`released_links.txt` lists them. Add the new ones at each release, and never remove a line.
"""

from pathlib import Path

import pytest

from docs.generator.site import PROJECT, check_redirects, has_url
from strongroom_node.manual.redirects import WHOLE_PAGE
from strongroom_node.manual.sources import load_sources

RELEASED_LINKS = Path(__file__).with_name("released_links.txt").read_text().split()

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def sources():
    return load_sources(PROJECT)


def follow_redirect(sources, url):
    """Return the URL at which a browser arrives. `test_browser.py` tests the script that does this."""
    name, _, anchor = url.partition("#")
    targets = sources.redirects.get(name, {})
    if anchor in targets:
        return targets[anchor]
    return f"{targets[WHOLE_PAGE].partition('#')[0]}#{anchor}" if WHOLE_PAGE in targets else url


def test_every_redirect_leads_to_an_existing_page_or_heading(sources):
    check_redirects(sources)


def test_every_released_link_leads_to_an_existing_page_or_heading(sources):
    dead_links = [url for url in RELEASED_LINKS if not has_url(sources, follow_redirect(sources, url))]
    assert not dead_links, "add each to docs/redirects.txt"


def test_released_runbooks_stay_files_because_alerts_and_the_cli_print_their_paths():
    paths = [(PROJECT / url).with_suffix(".md") for url in RELEASED_LINKS if url.startswith("deploy/runbooks/")]
    assert paths
    assert not [path for path in paths if not path.exists()]
