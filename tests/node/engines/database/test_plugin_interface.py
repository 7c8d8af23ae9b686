"""The values that installed database plugins receive keep their released attribute names."""

import pytest

from strongroom_node.engines.database.lexer import PLAIN_TEXT, DollarQuoted
from strongroom_node.engines.database.plugins.port import ServerInfo, TLSFiles, UserChange
from strongroom_node.engines.database.redaction import redact_message
from strongroom_node.engines.database.statements import Statement


def test_tls_files_class_accepts_the_deprecated_name_of_skip_verify():
    with pytest.warns(DeprecationWarning, match="use skip_verify$"):
        files = TLSFiles("ca", takes_any=True)
    assert files == TLSFiles("ca", skip_verify=True)
    with pytest.warns(DeprecationWarning, match="use skip_verify$"):
        assert (files.takes_any, TLSFiles().takes_any) == (True, False)


def test_redact_message_accepts_its_deprecated_keyword():
    with pytest.warns(DeprecationWarning, match="use safe_words$"):
        assert redact_message('no role "app"', "", known=["app"], secrets=[]) == 'no role "app"'
    with pytest.warns(DeprecationWarning, match="use original_text$"):
        assert redact_message('no role "app"', written="app", safe_words=[], secrets=[]) == 'no role "app"'


@pytest.mark.parametrize(
    ("value_class", "arguments", "old_name", "new_name", "value"),
    [
        (Statement, (PLAIN_TEXT, "PING "), "pieces", "fragments", ("PING",)),
        (DollarQuoted, ("$$",), "pieces", "fragments", ("PING",)),
        (TLSFiles, (), "authority", "ca_certificates", "ca"),
        (UserChange, ("app",), "written", "original_text", "PING"),
        (ServerInfo, (), "may_outlast", "may_outlast_timeout", True),
    ],
)
def test_old_name_of_a_renamed_field_works_with_a_deprecation_warning(
    value_class, arguments, old_name, new_name, value
):
    with pytest.warns(DeprecationWarning, match=f"use {new_name}$"):
        instance = value_class(*arguments, **{old_name: value})
    assert getattr(instance, new_name) == value
    with pytest.warns(DeprecationWarning, match=f"use {new_name}$"):
        assert getattr(instance, old_name) == value
