"""The values that installed database plugins receive keep their released attribute names."""

import pytest

from strongroom_node.engines.database.lexer import PLAIN_TEXT
from strongroom_node.engines.database.plugins.port import TLSFiles
from strongroom_node.engines.database.redaction import redact_message
from strongroom_node.engines.database.statements import Statement


def test_tls_files_keep_their_deprecated_names():
    with pytest.warns(DeprecationWarning, match="use skip_verify$"):
        files = TLSFiles(authority="ca", takes_any=True)
    assert files == TLSFiles("ca", skip_verify=True)
    with pytest.warns(DeprecationWarning, match="use skip_verify$"):
        assert (files.takes_any, TLSFiles().takes_any) == (True, False)


def test_redact_message_accepts_its_deprecated_keyword():
    with pytest.warns(DeprecationWarning, match="use safe_words$"):
        assert redact_message('no role "app"', "", known=["app"], secrets=[]) == 'no role "app"'


def test_statement_keeps_its_deprecated_names():
    assert Statement(PLAIN_TEXT, "PING ", ("PING",)).pieces == ("PING",)
