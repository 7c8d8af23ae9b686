"""Text tables, with each column as wide as its longest cell."""

from collections.abc import Iterable, Sequence

from strongroom_node.cli.formats.go_format import wrap_text

COLUMN_GAP = "    "
EMPTY_CELL = "n/a"
LAST_COLUMN_WIDTH_MIN = 16
"""Minimum width of a wrapped last column; most words fit in it."""

BLANK_CELL = "\x00"
"""Placeholder for a cell that must stay blank instead of showing `n/a`; replaced after layout."""


def escape_controls(text: str) -> str:
    """Escape the unprintable characters in text from other users, which could otherwise control the terminal."""
    return text if text.isprintable() else "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)


def align_columns(rows: Sequence[Sequence[str]], gap: str = COLUMN_GAP) -> str:
    """Align rows in columns. An empty cell shows `n/a`, and the last column is not padded."""
    cells = [[cell.strip() or EMPTY_CELL for cell in row] for row in rows]
    widths: list[int] = []
    for row in cells:
        for index, cell in enumerate(row):
            if index == len(widths):
                widths.append(0)
            widths[index] = max(widths[index], len(cell))
    lines = [
        gap.join(cell if index == len(row) - 1 else cell.ljust(widths[index]) for index, cell in enumerate(row))
        for row in cells
    ]
    return "\n".join(lines)


def format_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Format a table with a header that is underlined with dashes."""
    return align_columns([header, ["-" * len(word) for word in header], *rows])


def fit_table(header: Sequence[str], rows: Sequence[Sequence[str]], width: int) -> str:
    """Format a table in lines of at most `width` characters, so that the terminal does not wrap it arbitrarily.

    The last column is wrapped. If that is not enough, each row becomes a separate block.
    """
    full_table = format_table(header, rows)
    if _measure_width(full_table) <= width:
        return full_table
    leading_widths = [
        max(len(cell) for cell in column) for column in zip(*(row[:-1] for row in (header, *rows)), strict=True)
    ]
    last_width = max(width - sum(leading_widths) - len(COLUMN_GAP) * len(leading_widths), 1)
    lines: list[Sequence[str]] = []
    for *leading_cells, last_cell in rows:
        first_line, *other_lines = wrap_text(last_cell, 0, last_width).split("\n")
        lines += [[*leading_cells, first_line], *([*[BLANK_CELL] * len(leading_cells), line] for line in other_lines)]
    wrapped_table = format_table(header, lines).replace(BLANK_CELL, " ")
    if last_width >= LAST_COLUMN_WIDTH_MIN and _measure_width(wrapped_table) <= width:
        return wrapped_table
    return "\n\n".join(align_columns(list(zip(header, row, strict=True))) for row in rows)


def _measure_width(text: str) -> int:
    return max(map(len, text.split("\n")))


def format_key_value_table(rows: Sequence[tuple[str, str]]) -> str:
    """Format a table with the columns `Key` and `Value`."""
    return format_table(("Key", "Value"), rows)


def format_banner(title: str, width: int) -> str:
    """Center a title between equals signs, about `width` characters wide, with at least two signs on each side."""
    sign_count = max(width - len(title) - 2, 4)
    equals_signs = "=" * ((sign_count + 1) // 2)
    return f"{equals_signs} {title} {equals_signs}"


def format_key_value_banner(title: str, names: Iterable[str]) -> str:
    """Return a banner as wide as a key-value table with the keys `names`, ignoring the width of the values."""
    return format_banner(title, max((len(name) for name in names), default=0) + len(COLUMN_GAP) + len("Value"))
