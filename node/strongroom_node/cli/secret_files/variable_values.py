"""The text of a secret's value in an environment variable, for `run` and for `.env` files."""

from strongroom_client.json_text import write_json


def format_variable(value: object) -> str:
    """Return a string unchanged, `null` as empty text, and any other value as JSON."""
    if value is None:
        return ""
    return value if isinstance(value, str) else write_json(value)
