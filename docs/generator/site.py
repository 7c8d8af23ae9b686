"""Build the manual's site in `build/site`: stage the pages, run Zensical, and adapt its output to our server."""

import gzip
import hashlib
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from docs.generator.api import build_api_page, list_apis
from docs.generator.markdown import ManualInvalid
from docs.generator.navigation import UNLISTED_DIRECTORY, Entries, build_navigation
from docs.generator.references import DOCS, build_pages
from strongroom_node.cli.manual_links import iter_link_targets, list_manual_files, relocate_links

PROJECT = DOCS.parent
SITE = PROJECT / "build" / "site"
THEME = Path(__file__).parent / "theme"
UNSEARCHED = "---\nsearch:\n  exclude: true\n---\n\n"
FIELD_TABLE = re.compile(r"<table>(?=\s*<thead>\s*<tr>\s*<th>[\w ]+</th>\s*<th>Type</th>\s*<th>Meaning</th>\s*</tr>)")
"""The generated tables of settings and fields, which manual.css lays out differently on a phone."""
COMPRESSED_BYTES_MIN = 100_000
"""A larger file gets a gzipped copy, so that the server never has to compress on its event loop."""


def build_site() -> Path:
    """Build the site, and return its first page. Raises ManualInvalid, and then leaves no site."""
    shutil.rmtree(SITE, ignore_errors=True)
    if outdated := [path.name for path, text in build_pages().items() if path.read_text("utf-8") != text]:
        raise ManualInvalid(f"run `make docs`, because these pages are outdated: {', '.join(outdated)}")
    with TemporaryDirectory() as directory:
        source = Path(directory) / "source"
        stage_pages(PROJECT, source)
        add_api_pages(source / "reference")
        shutil.move(render_pages(source), SITE)
    return SITE / "index.html"


def stage_pages(project: Path, source: Path) -> None:
    """Copy the pages and images of `docs/` and `deploy/` to `source`. Raises ManualInvalid for a broken link."""
    destinations = {
        path: target / path.relative_to(project / name)
        for name, target in (("docs", source), ("deploy", source / "deploy"))
        for path in list_manual_files(project / name)
    }
    for path, destination in destinations.items():
        destination.parent.mkdir(parents=True, exist_ok=True)
        if path.suffix != ".md":
            shutil.copyfile(path, destination)
            continue
        for target in iter_link_targets(path, path.read_text("utf-8")):
            if not target.exists():
                raise ManualInvalid(f"{path} links to {target}, which does not exist")
        front_matter = UNSEARCHED if destination.is_relative_to(source / UNLISTED_DIRECTORY) else ""
        destination.write_text(front_matter + relocate_links(path, destinations, project), "utf-8")


def add_api_pages(reference: Path) -> None:
    """Write the API pages, and link to them from their index and from the first paragraph of their guides."""
    index = reference / "api" / "README.md"
    apis = list_apis()
    for api in apis:
        index.with_name(f"{api.name}.md").write_text(build_api_page(api), "utf-8")
    for guide in {api.guide for api in apis if api.guide}:
        links = ", ".join(f"[{api.title}](../api/{api.name}.md)" for api in apis if api.guide == guide)
        text = (reference / guide).read_text("utf-8")
        (reference / guide).write_text(
            re.sub(r"(?m)^# .+", rf"\g<0>\n\nAPI reference: {links}", text, count=1), "utf-8"
        )
    items = "".join(f"- [{api.title}]({api.name}.md)\n" for api in apis)
    index.write_text(f"{index.read_text('utf-8')}\n## Pages\n\n{items}", "utf-8")


def format_toml(value: str | Entries | dict[str, str | Entries]) -> str:
    """Format the navigation as an inline TOML value."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{format_toml(key)} = {format_toml(item)}" for key, item in value.items()) + "}"
    return f"[{', '.join(map(format_toml, value))}]" if isinstance(value, list) else json.dumps(value)


def render_pages(source: Path) -> Path:
    """Render the staged pages into a directory beside them, and return it. Raises ManualInvalid."""
    navigation = format_toml(build_navigation(source, list(source.rglob("*.md"))))
    shutil.copytree(THEME / "assets", source / "assets")
    configuration = source.with_name("zensical.toml")
    configuration.write_text(
        (THEME / "zensical.toml").read_text("utf-8").replace("nav = []", f"nav = {navigation}"), "utf-8"
    )
    command = [sys.executable, "-m", "zensical", "build", "--strict"]
    result = subprocess.run(command, cwd=source.parent, capture_output=True, text=True, check=False)  # noqa: S603 -- fixed arguments
    if result.returncode:
        raise ManualInvalid(f"{result.stdout}{result.stderr}")
    site = source.with_name("site")
    (site / "404.html").unlink()  # its links are absolute, and the site may be served below any path
    embed_search_worker(site)
    for page in site.rglob("*.html"):
        html = FIELD_TABLE.sub("<table data-fields>", page.read_text("utf-8"))
        page.write_text(extract_inline_scripts(html, site, len(page.relative_to(site).parts) - 1), "utf-8")
    for path in list(site.rglob("*")):
        # Only a page that is opened from a file loads search.js; a served page loads search.json.
        if path.suffix != ".png" and path.name != "search.js" and path.stat().st_size > COMPRESSED_BYTES_MIN:
            path.with_name(f"{path.name}.gz").write_bytes(gzip.compress(path.read_bytes(), mtime=0))
    return site


def embed_search_worker(site: Path) -> None:
    """Put the search worker's code into the script that starts it; that script gives the reason."""
    (worker,) = site.glob("assets/javascripts/workers/search.*.js")
    script = site / "assets" / "iframe-worker.js"
    script.write_text(
        script.read_text("utf-8").replace('"SEARCH_WORKER"', json.dumps(worker.read_text("utf-8"))), "utf-8"
    )
    shutil.rmtree(worker.parent)


def extract_inline_scripts(html: str, site: Path, depth: int) -> str:
    """Move a page's inline scripts to files, because the server's content security policy forbids inline ones."""

    def extract(script: re.Match[str]) -> str:
        name = f"assets/inline.{hashlib.sha256(script[1].encode()).hexdigest()[:8]}.js"
        (site / name).write_text(script[1], "utf-8")
        return f'<script src="{"../" * depth}{name}"></script>'

    return re.sub(r"(?s)<script>(.*?)</script>", extract, html)
