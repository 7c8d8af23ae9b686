"""Our parser of connection strings, compared with libpq's."""

import ctypes
from itertools import count, takewhile

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from storage.test_conninfo import LIBPQ
from support.servers.conda import install_environment

from strongroom_storage.conninfo import ConninfoInvalid, parse_parameters

pytestmark = pytest.mark.interop


class Option(ctypes.Structure):
    """PQconninfoOption."""

    _fields_ = (
        *((name, ctypes.c_char_p) for name in ("keyword", "envvar", "compiled", "val", "label", "dispchar")),
        ("dispsize", ctypes.c_int),
    )


@pytest.fixture(scope="module")
def parse_with_libpq():
    """Return a function that gives the non-empty parameters of a string, or None if libpq rejects it."""
    libpq = ctypes.CDLL(install_environment("postgresql-18") / "lib" / "libpq.so.5")
    libpq.PQconninfoParse.restype = ctypes.POINTER(Option)

    def parse(text):
        options = libpq.PQconninfoParse(text.encode(), None)
        if not options:
            return None
        listed = takewhile(lambda option: option.keyword, (options[index] for index in count()))
        parameters = {option.keyword.decode(): option.val.decode() for option in listed if option.val}
        libpq.PQconninfoFree(options)
        return parameters

    return parse


@pytest.mark.parametrize(("text", "parameters"), LIBPQ.items())
def test_expected_parameters_match_libpq(parse_with_libpq, text, parameters):
    assert parse_with_libpq(text) == parameters


@settings(max_examples=2000)
@given(st.lists(st.text("a '\"\\=\t@/%ä", max_size=6), min_size=3, max_size=3))
def test_keyword_strings_are_parsed_as_by_libpq(parse_with_libpq, values):
    text = "user={} password={} dbname={}".format(*values)
    expected = parse_with_libpq(text)
    try:
        parameters = parse_parameters(text)
    except ConninfoInvalid:
        assert expected is None
    else:  # an unknown keyword is a setting for the server in pgx, and an error in libpq
        assert expected in (parameters, None)
