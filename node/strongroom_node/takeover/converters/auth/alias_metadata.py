"""Read the settings that select which metadata the aws and gcp auth methods add to tokens and aliases."""

from strongroom_node.takeover.fields import JSONFields


def read_metadata_names(fields: JSONFields, login_type: str) -> tuple[str, ...] | None:
    """Return the metadata fields of a login type, or None for the default. An empty list selects none."""
    handler = fields.object(f"{login_type}_auth_metadata_handler")
    return handler.texts("auth_metadata") if handler.has("auth_metadata") else None
