import pytest

from strongroom_cluster.database.port import TablePrefixInvalid
from strongroom_cluster.postgresql.schema import build_statements, quote_identifier, quote_literal


def test_identifiers_and_literals_are_quoted():
    statements = build_statements('a"b')
    assert '"a""b_log"' in statements.append
    assert quote_identifier("x") == '"x"'
    assert quote_literal("it's \\ here") == "E'it''s \\\\ here'"


@pytest.mark.parametrize("name", ["", "x" * 57, "ä" * 29, "a\nb", "a\x00"])
def test_name_that_postgresql_would_truncate_is_rejected(name):
    with pytest.raises(TablePrefixInvalid):
        build_statements(name)
