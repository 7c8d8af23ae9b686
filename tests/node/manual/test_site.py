"""The site's pages, links and navigation, and the checks of `make site`."""

import subprocess
import sys

import pytest

from docs.generator.site import PROJECT, check_anchors, check_link_targets, check_navigation
from strongroom_node.manual.markdown import ManualInvalid
from strongroom_node.manual.navigation import Entry, build_navigation
from strongroom_node.manual.page import render_page
from strongroom_node.manual.site import render_site
from strongroom_node.manual.sources import ROOT, load_sources, read_files


def stage(project, pages):
    """Write pages into a project, and return its sources."""
    for name, text in pages.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    check_link_targets(project)
    return read_files(project)


def test_links_are_rewritten_for_moved_pages_and_links_to_source_files_become_text(tmp_path):
    code = "`[x](absent.md)`\n\n```\n[x](absent.md)\n```\n[web](https://example.com/a.md) [here](#a)"
    pages = {
        "docs/a.md": f"[`b`](../deploy/b.md#top), [the code](../main.py), [main.py](../main.py) {code}",
        "deploy/b.md": "[a](../docs/a.md)",
        "main.py": "",
    }
    source = stage(tmp_path, pages)
    assert (
        source.pages[ROOT / "a.md"] == f"[`b`](deploy/b.md#top), the code (`main.py` in the source), `main.py` {code}"
    )
    assert source.pages[ROOT / "deploy/b.md"] == "[a](../a.md)"


def test_link_to_a_missing_file_fails_the_build(tmp_path):
    with pytest.raises(ManualInvalid, match=r"absent\.py, which does not exist"):
        stage(tmp_path, {"docs/a.md": "[code](../absent.py)"})


def test_navigation_is_built_from_the_index_page_and_omits_decision_records(tmp_path):
    index = "# Manual\n## One\n| Task | Pages |\n| Plan | [x](a.md), [y](b/README.md) |\n## Two\n- [z](b/d.md), [why](design/1.md)"
    titles = {"a": "`A`", "b/README": "B", "b/c": "C", "b/d": "D", "design/1": "Why"}
    source = stage(
        tmp_path, {"docs/README.md": index, **{f"docs/{name}.md": f"# {title}" for name, title in titles.items()}}
    )
    directory = Entry("B", ROOT / "b/README.md", (Entry("C", ROOT / "b/c.md"),))
    assert build_navigation(source.pages) == [
        Entry("Home", ROOT / "README.md"),
        Entry("One", None, (Entry("Plan", None, (Entry("A", ROOT / "a.md"), directory)),)),
        Entry("Two", None, (Entry("D", ROOT / "b/d.md"),)),
    ]
    files = dict(render_site(source))
    assert b'<a href="../b/c.html" aria-current="page">C</a>' in files["b/c.html"]
    assert b'href="b/index.html">y<' in files["index.html"]
    assert b"Why" in files["design/1.html"]
    assert b"Why" not in files["assets/index.js"]


def test_page_missing_from_the_navigation_fails_the_build(tmp_path):
    with pytest.raises(ManualInvalid, match=r"not in the navigation.*: a\.md"):
        check_navigation(stage(tmp_path, {"docs/README.md": "# Manual", "docs/a.md": "# A"}))


@pytest.mark.integration
def test_every_page_of_the_manual_is_in_the_navigation():
    sources = load_sources(PROJECT)
    check_navigation(sources)
    assert ROOT / "reference/api/secrets-pki.md" in sources.pages
    assert "(../api/secrets-pki.md)" in sources.pages[ROOT / "reference/engines/pki.md"]


@pytest.mark.integration
def test_requested_page_is_rendered_first_and_imports_no_engine():
    program = """
import sys
from strongroom_node.cli.manual_links import find_manual_root
from strongroom_node.manual import site, sources
files = site.render_site(sources.load_sources(find_manual_root()), "SECURITY.html")
print(next(name for name, _ in files if name.endswith(".html")), *sys.modules)
"""
    page, *modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert page == "SECURITY.html"
    assert not {"strongroom_node.system", "strongroom_node.engines.pki", "aiohttp"} & set(modules)


def test_link_to_a_missing_anchor_fails_the_build(tmp_path):
    source = stage(tmp_path, {"docs/README.md": "# Manual\n\n## One\n\n[a](a.md#absent)", "docs/a.md": "# A"})
    with pytest.raises(ManualInvalid, match="anchor does not exist"):
        check_anchors(source)


def test_headings_have_the_anchors_of_github():
    page = render_page("# A\n## `sys/raw` and *more*?\n## Twice\n## Twice\n## retry_join")
    assert [section.anchor for section in page.sections] == ["a", "sysraw-and-more", "twice", "twice-1", "retry_join"]


def test_html_stays_text_and_external_links_stay_unchanged():
    page = render_page("<!-- note -->\n# A\n\n<script>x</script> [b](https://example.com/README.md)")
    assert page.html.endswith('<p>&lt;script&gt;x&lt;/script&gt; <a href="https://example.com/README.md">b</a></p>\n')
    assert "note" not in page.html
