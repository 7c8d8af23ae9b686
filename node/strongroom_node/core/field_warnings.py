"""Warnings about request fields that had no effect."""

from collections.abc import Iterable
from typing import Final

from strongroom_node.sdk.fields import Ignored
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import LISTS, Operation, Request
from strongroom_node.sdk.response import WARNING_HEADER, Response, build_warning_response

_LIST_PARAMETERS: Final = frozenset({"list", "scan", "after", "limit", "help"})
_UNRECOGNIZED_WARNING: Final = "Endpoint ignored these unrecognized parameters: [{}]"
_REPLACED_WARNING: Final = (
    "Endpoint replaced the value of these parameters with the values captured from the endpoint's path: [{}]"
)
_REPORTED_FIELDS_MAX: Final = 8
_REPORTED_FIELD_NAME_LENGTH_MAX: Final = 64
"""These bound the size of the warning header, and the time that the spelling suggestions take."""


def warn_of_ignored_fields(request: Request, declaration: Path, response: Response | None) -> Response | None:
    """Return the response with a warning for each field of the request that had no effect.

    If the request sets a Vault field that we accept but ignore, a 204 becomes a 200, because Vault's clients show only
    the warnings in a response body.
    """
    unrecognized_names = list_unrecognized_fields(request.data, declaration, request.operation)
    warnings = [
        f"{name} has no effect: {field.description}"
        for name, field in declaration.fields.items()
        if isinstance(field, Ignored) and field.is_set(request.data.get(name))
    ]
    if response is None and not warnings:
        return _warn_in_header([], unrecognized_names, declaration)
    if response is not None and WARNING_HEADER in response.headers:
        if not warnings and not unrecognized_names:
            return response
        return _warn_in_header([*response.warnings, *warnings], unrecognized_names, declaration)
    if unrecognized_names:
        warnings.append(_UNRECOGNIZED_WARNING.format(" ".join(unrecognized_names)))
    if replaced_names := sorted(request.data.keys() & declaration.captures):
        warnings.append(_REPLACED_WARNING.format(" ".join(replaced_names)))
    response = response or Response()
    for warning in warnings:
        response.warn(warning)
    return response


def list_unrecognized_fields(names: Iterable[str], declaration: Path, operation: Operation) -> list[str]:
    """Return the names that a path does not accept, sorted."""
    if declaration.accepts_any_fields:
        return []
    list_parameters = _LIST_PARAMETERS if operation in LISTS else ()
    return sorted(set(names).difference(declaration.fields, declaration.captures, list_parameters))


def parse_unrecognized_fields(warnings: Iterable[str]) -> list[str]:
    """Return the names in a response's warnings about unrecognized fields, which Go plugins word in the same way."""
    prefix, _, suffix = _UNRECOGNIZED_WARNING.partition("{}")
    lists = (warning.removeprefix(prefix).partition(suffix)[0] for warning in warnings if warning.startswith(prefix))
    return [name for names in lists for name in names.split()]


def _warn_in_header(warnings: list[str], unrecognized_names: list[str], declaration: Path) -> Response | None:
    """Return a 204, as Vault does for unknown fields, with a warning header that our CLI prints."""
    names = [name for name in unrecognized_names if len(name) <= _REPORTED_FIELD_NAME_LENGTH_MAX][:_REPORTED_FIELDS_MAX]
    if names:
        warnings = [*warnings, _describe_unrecognized_fields(names, declaration)]
    return build_warning_response("; ".join(warnings)) if warnings else None


def _describe_unrecognized_fields(names: list[str], declaration: Path) -> str:
    from difflib import get_close_matches  # noqa: PLC0415  -- only needed for unknown fields

    suggestions = [matches[0] for name in names if (matches := get_close_matches(name, declaration.fields, n=1))]
    hint = f"; did you mean {', '.join(suggestions)}?" if suggestions else ""
    return _UNRECOGNIZED_WARNING.format(" ".join(names)) + hint
