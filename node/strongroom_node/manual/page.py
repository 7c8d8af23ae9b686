"""Render one Markdown page as HTML, with the anchors that GitHub gives it, and split its text for the search."""

import re
from collections import Counter
from dataclasses import dataclass, field
from typing import Final

from markdown_it import MarkdownIt
from markdown_it.token import Token

_MARKDOWN: Final = MarkdownIt("commonmark", {"html": False}).enable("table")
"""HTML is off, so that a placeholder such as <name> stays visible."""
_COMMENT: Final = re.compile(r"(?m)^<!--.*-->$")
_PAGE_LINK: Final = re.compile(r"([^:#]*?)(README)?\.md(#.*)?")
_FIELD_TABLE: Final = re.compile(r"<table(?=>\s*<thead>\s*<tr>\s*<th>[\w ]+</th>\s*<th>Type</th>\s*<th>Meaning</th>)")
"""The generated tables of settings and fields, which manual.css lays out differently on a phone."""


@dataclass(slots=True)
class Section:
    """A heading and the plain text up to the next heading."""

    level: int
    anchor: str
    title: str
    texts: list[str] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Page:
    """A rendered page. `links` has the targets of its links and images."""

    html: str
    sections: list[Section]
    links: list[str]


def convert_link(link: str) -> str:
    """Return the link to the HTML file of a Markdown page. Any other link stays unchanged."""
    match = _PAGE_LINK.fullmatch(link)
    return f"{match[1]}{'index' if match[2] else ''}.html{match[3] or ''}" if match else link


def render_page(text: str) -> Page:
    """Render a page's Markdown text."""
    tokens = _MARKDOWN.parse(_COMMENT.sub("", text))
    links = []
    for child in (child for token in tokens for child in token.children or ()):
        for name in {"href", "src"} & child.attrs.keys():
            links.append(convert_link(str(child.attrs[name])))
            child.attrs[name] = links[-1]
    sections = _split_sections(tokens)
    html = _FIELD_TABLE.sub("<table data-fields", _MARKDOWN.renderer.render(tokens, _MARKDOWN.options, {}))
    # A keyboard can scroll only an element that takes the focus.
    return Page(re.sub(r"<(table|pre)\b", r'<\1 tabindex="0"', html), sections, links)


def _split_sections(tokens: list[Token]) -> list[Section]:
    """Return the sections of a page, and set the `id` of each heading."""
    sections: list[Section] = []
    slug_counts: Counter[str] = Counter()
    for index, token in enumerate(tokens):
        if token.type == "heading_open":
            title = _extract_text(tokens[index + 1])
            slug = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
            anchor = f"{slug}-{slug_counts[slug]}" if slug_counts[slug] else slug
            slug_counts[slug] += 1
            token.attrs["id"] = anchor
            sections.append(Section(int(token.tag[1]), anchor, title))
        elif sections and token.content and tokens[index - 1].type != "heading_open":
            sections[-1].texts.append(_extract_text(token))
    return sections


def _extract_text(token: Token) -> str:
    return "".join(" " if part.type == "softbreak" else part.content for part in token.children or [token])
