import pytest

from strongroom_cluster.database.port import TablePrefixInvalid
from strongroom_cluster.postgresql.schema import build_statements, quote_identifier, quote_literal


def test_names_are_quoted_whatever_they_hold():
    texts = build_statements('a"b')
    assert '"a""b_log"' in texts.append
    assert quote_identifier("x") == '"x"'
    assert quote_literal("it's \\ here") == "E'it''s \\\\ here'"


@pytest.mark.parametrize("name", ["", "x" * 57, "ä" * 29, "a\nb", "a\x00"])
def test_a_name_that_postgresql_would_cut_is_refused(name):
    with pytest.raises(TablePrefixInvalid):
        build_statements(name)
