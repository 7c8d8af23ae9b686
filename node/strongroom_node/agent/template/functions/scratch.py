"""The scratch pad: values that outlive a block, for the duration of one evaluation."""

from collections.abc import Mapping
from typing import Any

from strongroom_node.gotemplate import Function, FunctionError
from strongroom_node.gotemplate.signatures import ignores_collection_size
from strongroom_node.gotemplate.values import NilList, Struct, sort_items


class Scratch(Struct):
    """The value of `scratch`. The methods that end in X keep an existing value."""

    def __init__(self) -> None:
        super().__init__("*template.Scratch", {})
        self._values: dict[str, Any] = {}

    @property
    def methods(self) -> Mapping[str, Function]:
        """The methods that templates may call, by their Go names."""
        return {
            "Key": self._has_key,
            "Get": self._get,
            "Set": self._set,
            "SetX": self._set_default,
            "MapSet": self._set_in_map,
            "MapSetX": self._set_default_in_map,
            "MapValues": self._list_map_values,
        }

    def _has_key(self, key: str) -> bool:
        return key in self._values

    @ignores_collection_size
    def _get(self, key: str) -> Any:
        return self._values.get(key)

    @ignores_collection_size
    def _set(self, key: str, value: Any) -> str:
        self._values[key] = value
        return ""

    @ignores_collection_size
    def _set_default(self, key: str, value: Any) -> str:
        self._values.setdefault(key, value)
        return ""

    def _get_map(self, key: str) -> dict[str, Any]:
        mapping = self._values.setdefault(key, {})
        if type(mapping) is not dict:
            raise FunctionError('"{}" is not a map', key)
        return mapping

    @ignores_collection_size
    def _set_in_map(self, key: str, map_key: str, value: Any) -> str:
        self._get_map(key)[map_key] = value
        return ""

    @ignores_collection_size
    def _set_default_in_map(self, key: str, map_key: str, value: Any) -> str:
        self._get_map(key).setdefault(map_key, value)
        return ""

    def _list_map_values(self, key: str) -> list[Any]:
        mapping = self._values.get(key)
        return [value for _, value in sort_items(mapping)] if type(mapping) is dict else NilList()
