"""Reading of the values in a Kubernetes Secret or ConfigMap manifest."""

import base64
import re
from typing import Any


def is_manifest(data: dict[str, Any]) -> bool:
    """Return whether a document is a Kubernetes manifest of any kind."""
    return isinstance(data.get("apiVersion"), str) and isinstance(data.get("kind"), str)


def parse_manifest(manifest: dict[str, Any]) -> tuple[dict[str, Any], list[str]]:
    """Return the values that a pod would see, and warnings. Another kind is returned as it is. Raises ValueError."""
    kind = manifest["kind"]
    if kind not in {"Secret", "ConfigMap"}:
        return manifest, ["This Kubernetes manifest is not a Secret. Its fields become the keys."]
    is_secret = kind == "Secret"
    encoded_field, plain_field = ("data", "stringData") if is_secret else ("binaryData", "data")
    warnings = [f"This is a Kubernetes {kind}. Only its values are used{', decoded from base64' if is_secret else ''}."]
    values = {}
    for key, encoded in _get_mapping(manifest, encoded_field).items():
        try:
            digits = re.sub(r"[\t\n\f\r ]", "", "" if encoded is None else str(encoded))
            values[key] = base64.b64decode(digits + "=" * (-len(digits) % 4), validate=True).decode()
        except UnicodeDecodeError:
            warnings.append(f'"{key}" is binary, and stays in base64.')
            values[key] = encoded
        except ValueError:
            raise ValueError(f'The value of "{key}" is not base64. Plain text belongs in {plain_field}.') from None
    return values | _get_mapping(manifest, plain_field), warnings


def _get_mapping(manifest: dict[str, Any], field: str) -> dict[str, Any]:
    value = manifest.get(field)
    return value if isinstance(value, dict) else {}
