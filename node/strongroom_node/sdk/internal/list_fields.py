"""Fields that Vault declares as one string, although they hold a list.

A handler receives the string, and policies check each item. As plain `Text`, `dev-a,root` would match `dev-*`.
"""

import re
from typing import Any, Final

from strongroom_node.sdk.fields import Field, StringList, Text
from strongroom_node.sdk.internal.converted_fields import ConvertedField
from strongroom_node.sdk.internal.field_aliases import ConditionalAlias

_COMMA_AFTER_OBJECT: Final = re.compile(r"\}\s*+,")


class CommaSeparatedText(Text):
    """A string of items that are separated by commas."""

    __slots__ = ()

    def meaning(self, value: Any) -> Any:
        """Return the stripped items that are not empty."""
        return [item for item in map(str.strip, self.coerce(value).split(",")) if item]


class SpaceSeparatedText(Text):
    """A string of items that are separated by any whitespace."""

    __slots__ = ()

    def meaning(self, value: Any) -> Any:
        """Return the words."""
        return self.coerce(value).split()

    def estimate_splits(self, text: str) -> int:
        """Count the words too."""
        return text.count(",") + len(text.split())


class JSONObjectsText(Text):
    """A string with a JSON list or map of objects."""

    __slots__ = ()

    def split_items(self, value: Any) -> list[str]:
        """Return the text of each object."""
        return split_json_objects(self.coerce(value))


class ScopeList(StringList):
    """A list of OAuth scopes. They are sent joined by spaces, so an item with a space holds several scopes."""

    __slots__ = ()

    def split_items(self, value: Any) -> list[str]:
        """Return the words of all items."""
        return " ".join(self.coerce(value)).split()

    def estimate_splits(self, text: str) -> int:
        """Count the words too."""
        return text.count(",") + len(text.split())


_PUBLIC_TYPES: Final[dict[type[Field], type[Field]]] = {
    CommaSeparatedText: Text,
    SpaceSeparatedText: Text,
    JSONObjectsText: Text,
    ConditionalAlias: Text,
    ScopeList: StringList,
}


def get_public_type(field: Field) -> type[Field]:
    """Return the type of a field that clients see."""
    field_type: type[Any] = next(each for each in type(field).__mro__ if not issubclass(each, ConvertedField))
    return _PUBLIC_TYPES.get(field_type, field_type)


def split_json_objects(text: str) -> list[str]:
    """Split JSON, which may be incomplete, after each object. Strip the brackets, which depend on the position."""
    return [item.strip("[]{} \t\r\n") for item in _COMMA_AFTER_OBJECT.split(text)]
