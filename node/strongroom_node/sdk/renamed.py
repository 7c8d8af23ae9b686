"""Keeps the released spellings of renamed parameters and dataclass fields working."""

import functools
import inspect
from collections.abc import Callable
from operator import attrgetter
from typing import Any, TypeVar, cast

F = TypeVar("F", bound=Callable[..., Any])
C = TypeVar("C", bound=type[Any])


def renamed_parameters(**new_names: str) -> Callable[[F], F]:
    """Make a function accept the former names of its parameters, given as `old="new"`.

    The former name wins if a call has both, because `dataclasses.replace` passes every field under its current name.
    """

    def decorate(function: F) -> F:
        @functools.wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            for old_name in new_names.keys() & kwargs.keys():
                kwargs[new_names[old_name]] = kwargs.pop(old_name)
            return function(*args, **kwargs)

        signature = inspect.signature(function)
        aliases = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=None) for name in new_names]
        vars(call)["__signature__"] = signature.replace(parameters=[*signature.parameters.values(), *aliases])
        return cast(F, call)

    return decorate


def renamed_fields(**new_names: str) -> Callable[[C], C]:
    """Keep the former names of a dataclass's fields, given as `old="new"`, as keywords and read-only attributes."""

    def decorate(cls: C) -> C:
        cls.__init__ = renamed_parameters(**new_names)(cls.__init__)
        for old_name, new_name in new_names.items():
            setattr(cls, old_name, property(attrgetter(new_name)))
        return cls

    return decorate
