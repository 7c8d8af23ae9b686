"""Markdown formatting for the generated pages."""

import re
from collections.abc import Iterable, Sequence


class ManualInvalid(Exception):
    """The manual cannot be built. The message says what to change."""


def format_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Format a Markdown table, omitting the columns that are empty."""
    body = list(rows)
    columns = [index for index in range(len(header)) if any(row[index] for row in body)]
    lines = (header, ["---"] * len(header), *body)
    return "\n".join("| " + " | ".join(row[index].replace("|", r"\|") for index in columns) + " |" for row in lines)


def format_names(names: Iterable[str]) -> str:
    """Format names as a comma-separated list of code spans."""
    return ", ".join(f"`{name}`" for name in names)


def escape_text(text: str) -> str:
    """Escape what Markdown would read as HTML, emphasis or a link, except in code spans."""
    segments = re.split(r"(`[^`]*`)", " ".join(text.split()))
    segments[::2] = [re.sub(r"([*\[])", r"\\\1", segment).replace("<", "&lt;") for segment in segments[::2]]
    return "".join(segments)


def join_paragraphs(paragraphs: Iterable[str]) -> str:
    """Join the paragraphs that are not empty into a page."""
    return "\n\n".join(filter(None, paragraphs)) + "\n"
