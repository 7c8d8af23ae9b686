"""The server logs the deprecated names that a plugin uses."""

import sys
import warnings

import pytest
from structlog.testing import capture_logs

from strongroom_node.sdk import errors
from strongroom_node.telemetry.deprecations import log_deprecated_names


@pytest.fixture(autouse=True)
def _no_warning_options(monkeypatch):
    monkeypatch.setattr(sys, "warnoptions", [])


def test_each_use_of_a_deprecated_name_is_logged_once():
    with capture_logs() as entries, log_deprecated_names():
        for _ in range(3):
            with warnings.catch_warnings():  # makes Python forget which warnings it has shown
                assert errors.SystemAway is errors.SystemUnreachable
        assert errors.SystemAway is errors.SystemUnreachable
    assert [entry["name"] for entry in entries] == ["strongroom_node.sdk.errors.SystemAway"] * 2
    assert entries[0]["successor"] == "strongroom_node.sdk.errors.SystemUnreachable"
    assert entries[0]["at"].startswith(f"{__file__}:")


def test_other_warnings_are_still_shown():
    with pytest.warns(UserWarning, match="unrelated"), capture_logs() as entries, log_deprecated_names():
        warnings.warn("unrelated", stacklevel=1)
    assert not entries


def test_warning_options_of_the_operator_take_precedence(monkeypatch):
    monkeypatch.setattr(sys, "warnoptions", ["error"])  # the filter that pytest has installed
    with log_deprecated_names(), pytest.raises(DeprecationWarning):
        errors.SystemAway
