"""An error that no code expects, as from a bug in a library."""

import pytest

from strongroom_cluster import supervision


class UnexpectedError(Exception):
    """An error outside all of the product's exception trees."""


def fail_once(monkeypatch: pytest.MonkeyPatch, owner: object, name: str) -> list[UnexpectedError]:
    """Make the next call of a function raise, and restart loops at once. The returned list receives the error."""
    original = getattr(owner, name)
    errors: list[UnexpectedError] = []

    def call(*arguments, **options):
        if errors:
            return original(*arguments, **options)
        errors.append(UnexpectedError(name))
        raise errors[0]

    monkeypatch.setattr(owner, name, call)
    monkeypatch.setattr(supervision, "RESTART_DELAY_SECONDS", 0)
    return errors
