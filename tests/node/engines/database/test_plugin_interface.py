"""The values that installed database plugins receive keep their released attribute names."""

from strongroom_node.engines.database.lexer import PLAIN_TEXT
from strongroom_node.engines.database.plugins.port import TLSFiles
from strongroom_node.engines.database.statements import Statement


def test_tls_files_keep_their_released_names():
    files = TLSFiles("ca", skip_verify=True)
    assert (files.authority, files.takes_any) == ("ca", True)
    assert not TLSFiles().takes_any


def test_statement_keeps_its_released_names():
    assert Statement(PLAIN_TEXT, "PING ", ("PING",)).pieces == ("PING",)
