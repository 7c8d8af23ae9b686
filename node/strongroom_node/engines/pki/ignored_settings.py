"""Warn about Vault settings that are stored, so that Terraform reads them back, but have no effect here."""

from collections.abc import Mapping

import msgspec

from strongroom_node.sdk.request import Request


def list_ignored_setting_warnings(request: Request, stored: msgspec.Struct, reasons: Mapping[str, str]) -> list[str]:
    """Return a warning for each setting in `reasons` that the request sets to a non-default value."""
    return [
        f"{field.name} has no effect: {reasons[field.name]}"
        for field in msgspec.structs.fields(stored)
        if field.name in reasons and request.has(field.name) and getattr(stored, field.name) != field.default
    ]
