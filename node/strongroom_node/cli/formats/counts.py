"""Formatting of counts, with pluralization."""


def format_count(count: int, noun: str, plural: str = "") -> str:
    """Format a count with its noun, such as `1 secret` or `2,000 secrets`."""
    return f"{count:,} {noun if count == 1 else plural or noun + 's'}"
