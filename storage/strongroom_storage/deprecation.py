"""Keep the released names of the storage classes that plugins use. Storage cannot import `sdk/deprecation.py`."""

import functools
import inspect
import warnings
from collections.abc import Callable
from typing import Any


def add_deprecated_aliases(cls: type, /, **successors: str) -> None:
    """Add an alias for each renamed method or field of a class. Each keyword is an old name, and its value the new one.

    An alias raises a DeprecationWarning when it is used. It exists only at run time, so mypy rejects it in our code.
    """
    for name, successor in successors.items():
        message = f"{cls.__name__}.{name} is deprecated: use {successor}"
        member = getattr(cls, successor)
        if inspect.isfunction(member):
            setattr(cls, name, functools.wraps(member)(_warn_before(member, message)))
        else:
            setattr(cls, name, property(_warn_before(member.__get__, message)))


def _warn_before(function: Callable[..., Any], message: str) -> Callable[..., Any]:
    def call(*args: Any, **kwargs: Any) -> Any:
        warnings.warn(message, DeprecationWarning, stacklevel=2)
        return function(*args, **kwargs)

    return call
