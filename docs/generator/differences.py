"""The tables of differences in `compatibility.md`. The rest of that page is not generated."""

from strongroom_node.differences.row import NOT_COMPARED, SAME, Action, Difference
from strongroom_node.differences.table import SECTIONS
from strongroom_node.manual.markdown import format_table

START = "<!-- make docs: node/strongroom_node/differences -->"
END = "<!-- end -->"
HEADER = ("Request", "Strongroom", "Vault", "OpenBao", "Takeover", "Handback")


def insert_differences(page: str) -> str:
    """Replace the text between the page's markers."""
    sections = (
        f"### {title}\n\n{format_table(HEADER, map(_format_row, rows.values()))}"
        for title, rows in SECTIONS.items()
        if rows
    )
    return "\n\n".join((page[: page.index(START)] + START, *sections, page[page.index(END) :]))


def _format_row(row: Difference) -> tuple[str, ...]:
    request = row.request if row.is_tested else f"{row.request} †"
    openbao = "As Vault" if row.openbao == row.vault and row.vault not in {SAME, NOT_COMPARED} else row.openbao
    actions = ("" if effect.action is Action.NONE else effect.action.value for effect in (row.takeover, row.handback))
    return request, row.strongroom, row.vault, openbao, *actions
