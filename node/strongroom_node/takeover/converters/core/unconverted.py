"""The tables that have no converter. Each is one omission, which says what is lost."""

from strongroom_node.takeover.context import SourceNamespace


def omit_unconverted_tables(namespace: SourceNamespace) -> None:
    """Omit these tables, so that the report has one entry for each."""
