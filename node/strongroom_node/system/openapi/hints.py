"""The OpenAPI extensions from which the web UI builds its generated pages."""

from typing import Any

from strongroom_node.sdk.fields import DurationText, Field
from strongroom_node.sdk.path import Path


def describe_path(path: Path) -> dict[str, Any]:
    """Return the extensions of a path item."""
    return _build_extensions(
        {
            "title": path.title,
            "button": path.button,
            "topics": {title: patterns.split() for title, patterns in (path.form_sections or {}).items()},
            "columns": path.columns,
            "offered-if": path.ui_shown_if,
            "unlisted": path.ui_hidden,
            "shown-once": path.shown_once,
            "keeps-omitted-fields": path.keeps_omitted_fields,
        }
    )


def describe_field(field: Field) -> dict[str, Any]:
    """Return the extensions of a field's schema."""
    return _build_extensions(
        {
            "of": field.values_from,
            "common": field.common,
            "base64": field.base64,
            "comma-separated": field.is_comma_separated and field.schema.get("type") == "array",
            "duration": isinstance(field, DurationText),
            "label": field.label,
            "options": field.options,
            "syntax": field.syntax,
            "checked-unless": field.checked_unless,
        }
    )


def _build_extensions(hints: dict[str, Any]) -> dict[str, Any]:
    return {f"x-strongroom-{name}": value for name, value in hints.items() if value}
