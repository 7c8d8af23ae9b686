"""What the site's build does before it runs the generator: links, staging and navigation."""

import pytest

from docs.generator.markdown import ManualInvalid
from docs.generator.navigation import build_navigation
from docs.generator.site import PROJECT, add_api_pages, render_pages, stage_pages


def stage(project, pages):
    """Write pages into a project, and return the directory in which they are staged."""
    for name, text in pages.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    stage_pages(project, project / "source")
    return project / "source"


def list_navigation(source):
    return build_navigation(source, list(source.rglob("*.md")))


def test_links_are_rewritten_for_moved_pages_and_links_to_source_files_become_text(tmp_path):
    code = "`[x](absent.md)`\n\n```\n[x](absent.md)\n```\n[web](https://example.com/a.md) [here](#a)"
    pages = {
        "docs/a.md": f"[`b`](../deploy/b.md#top), [the code](../main.py), [main.py](../main.py) {code}",
        "deploy/b.md": "[a](../docs/a.md)",
        "main.py": "",
    }
    source = stage(tmp_path, pages)
    assert (
        source / "a.md"
    ).read_text() == f"[`b`](deploy/b.md#top), the code (`main.py` in the source), `main.py` {code}"
    assert (source / "deploy/b.md").read_text() == "[a](../a.md)"


def test_link_to_a_missing_file_fails_the_build(tmp_path):
    with pytest.raises(ManualInvalid, match=r"absent\.py, which does not exist"):
        stage(tmp_path, {"docs/a.md": "[code](../absent.py)"})


def test_navigation_is_built_from_the_index_page_and_omits_decision_records(tmp_path):
    index = "# Manual\n## One\n| Task | Pages |\n| Plan | [x](a.md), [y](b/README.md) |\n## Two\n- [z](b/d.md), [why](adr/1.md)"
    titles = {"a": "`A`", "b/README": "B", "b/c": "C", "b/d": "D", "adr/1": "Why"}
    source = stage(
        tmp_path, {"docs/README.md": index, **{f"docs/{name}.md": f"# {title}" for name, title in titles.items()}}
    )
    assert list_navigation(source) == [
        {"Home": "README.md"},
        {"One": [{"Plan": [{"A": "a.md"}, {"B": ["b/README.md", {"C": "b/c.md"}]}]}]},
        {"Two": [{"D": "b/d.md"}]},
    ]


def test_page_missing_from_the_navigation_fails_the_build(tmp_path):
    with pytest.raises(ManualInvalid, match=r"not in the navigation.*: a\.md"):
        list_navigation(stage(tmp_path, {"docs/README.md": "# Manual", "docs/a.md": "# A"}))


@pytest.mark.integration
def test_every_page_of_the_manual_is_in_the_navigation(tmp_path):
    stage_pages(PROJECT, tmp_path)
    add_api_pages(tmp_path / "reference")
    assert "reference/api/secrets-pki.md" in str(list_navigation(tmp_path))
    assert "(../api/secrets-pki.md)" in (tmp_path / "reference/engines/pki.md").read_text()


@pytest.mark.slow
def test_link_to_a_missing_anchor_fails_the_build(tmp_path):
    source = stage(tmp_path, {"docs/README.md": "# Manual\n\n## One\n\n[a](a.md#absent)", "docs/a.md": "# A"})
    with pytest.raises(ManualInvalid, match="anchor does not exist"):
        render_pages(source)
