import pytest

from strongroom_cluster.postgresql.schema import NameInvalid, literal, quoted, statements


def test_names_are_quoted_whatever_they_hold():
    texts = statements('a"b')
    assert '"a""b_log"' in texts.append
    assert quoted("x") == '"x"'
    assert literal("it's \\ here") == "E'it''s \\\\ here'"


@pytest.mark.parametrize("name", ["", "x" * 57, "ä" * 29, "a\nb", "a\x00"])
def test_a_name_that_postgresql_would_cut_is_refused(name):
    with pytest.raises(NameInvalid):
        statements(name)


async def test_tables_are_made_once_by_nodes_that_start_together(harness):
    import asyncio

    harness.table = "o'dd \"name\\ {x}"
    await asyncio.gather(*(harness.start(name) for name in "abc"))
    leader = await harness.leader()
    assert leader.log.lead > 0
