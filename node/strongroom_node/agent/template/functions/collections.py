"""Template functions on lists and maps, and conditional functions such as `default` and `ternary`."""

from collections.abc import Hashable
from functools import reduce
from typing import Any, Final

from strongroom_node.agent.template.functions.numbers import cast_int
from strongroom_node.agent.template.functions.reflection import get_kind_name
from strongroom_node.gotemplate import Function, FunctionError
from strongroom_node.gotemplate.formatting import format_value
from strongroom_node.gotemplate.limits import DEPTH_MAX, check_item_count
from strongroom_node.gotemplate.nil_guard import add_marks, remove_marks
from strongroom_node.gotemplate.signatures import ignores_collection_size
from strongroom_node.gotemplate.values import (
    Missing,
    NestedList,
    NilList,
    NilMap,
    StringList,
    Unsigned,
    get_go_value,
    is_integer,
    sort_items,
)


def _build_member_key(value: Any) -> Hashable:
    """Return the key by which the template function `in` compares a value.

    The key of a signed integer, float or string is `(type, value)`. Any other value gets a key that matches nothing.
    """
    if is_integer(value) and not isinstance(value, Unsigned):
        return int, value
    return (type(value), value) if isinstance(value, (str, float)) else object()


def _count_members(values: list[Any], collection: Any) -> int:
    """Count the values that are items of a list, or substrings of a string."""
    values, collection = remove_marks([values, collection])
    if isinstance(collection, str):
        check_item_count(len(values) * len(collection) // 1024)  # 1,024 searched characters count as one list item
        return sum(type(value) is type(collection) and value in collection for value in values)
    keys = set(map(_build_member_key, collection)) if isinstance(collection, list) else set()
    return sum(_build_member_key(value) in keys for value in values)


def _is_in(collection: Any, value: Any) -> bool:
    return _count_members([value], collection) > 0


def _contains(value: Any, collection: Any) -> bool:
    return _is_in(collection, value)


def _contains_all(values: list[Any], collection: Any) -> bool:
    return _count_members(values, collection) == len(values)


def _contains_any(values: list[Any], collection: Any) -> bool:
    return _count_members(values, collection) > 0


def _contains_none(values: list[Any], collection: Any) -> bool:
    return not _contains_any(values, collection)


def _contains_not_all(values: list[Any], collection: Any) -> bool:
    return not _contains_all(values, collection)


def _explode_map(flat_map: dict[str, Any]) -> dict[str, Any]:
    """Turn keys such as `a/b` into nested maps."""
    root: dict[str, Any] = {}
    for path, value in sort_items(flat_map):
        *parents, name = path.split("/", DEPTH_MAX + 1)  # the evaluator rejects a deeper result
        branch = root
        for parent in parents:
            branch = branch.setdefault(parent, {})
            if type(branch) is not dict:
                raise FunctionError('explodeMap: not a map: "{}": "{}" already has value "{}"', path, parent, branch)
        if name:
            branch[name] = value
    return root


def _replace_nil_map(mapping: dict[str, Any]) -> dict[str, Any]:
    return {} if isinstance(mapping, NilMap) else mapping


def _merge(target: dict[str, Any], source: dict[str, Any], *, override: bool, depth: int = 0) -> dict[str, Any]:
    """Merge into `target` in place, as Go's library does. Without `override`, only empty values are replaced."""
    if depth > DEPTH_MAX:  # merging a map into a part of itself creates a cycle
        raise FunctionError(f"a value is nested more than {DEPTH_MAX} levels deep")
    for key, value in list(source.items()):
        current = target.get(key)
        if current and isinstance(current, dict) and isinstance(value, dict):
            _merge(current, value, override=override, depth=depth + 1)
        elif override or (not current and get_go_value(value) is not None):
            target[key] = value
    return target


def _merge_map(target: dict[str, Any], source: dict[str, Any]) -> dict[str, Any]:
    return _merge(_replace_nil_map(target), source, override=False)


def _merge_map_with_override(target: dict[str, Any], source: dict[str, Any]) -> dict[str, Any]:
    return _merge(_replace_nil_map(target), source, override=True)


def _merge_maps(target: dict[str, Any], *sources: dict[str, Any]) -> dict[str, Any]:
    return reduce(_merge_map, sources, target)


def _merge_maps_with_override(target: dict[str, Any], *sources: dict[str, Any]) -> dict[str, Any]:
    return reduce(_merge_map_with_override, sources, target)


def _build_dict(*items: Any) -> dict[str, Any]:
    # A key cannot carry a mark, so its value does.
    return {
        format_value(remove_marks(key)): add_marks(value, key) if type(key) is Missing else value
        for key, value in zip(items[::2], (*items[1::2], ""), strict=False)
    }


@ignores_collection_size
def _get(mapping: dict[str, Any], key: str) -> Any:
    return mapping.get(key, "")


@ignores_collection_size
def _set(mapping: dict[str, Any], key: str, value: Any) -> dict[str, Any]:
    if isinstance(mapping, NilMap):
        raise FunctionError("assignment to entry in nil map")
    mapping[key] = value
    return mapping


@ignores_collection_size
def _has_key(mapping: dict[str, Any], key: str) -> bool:
    return key in mapping


def _list_keys(*mappings: dict[str, Any]) -> StringList:
    return StringList(key for mapping in mappings for key, _ in sort_items(mapping))


@ignores_collection_size
def _unset(mapping: dict[str, Any], key: str) -> dict[str, Any]:
    mapping.pop(key, None)
    return mapping


def _list_values(mapping: dict[str, Any]) -> list[Any]:
    return [value for _, value in sort_items(mapping)]


def _pluck(key: str, *mappings: dict[str, Any]) -> list[Any]:
    return [mapping[key] for mapping in mappings if key in mapping]


@ignores_collection_size
def _dig(*arguments: Any) -> Any:
    """Follow keys through nested maps. The last two arguments are the default and the map."""
    if len(arguments) < 3:
        raise FunctionError("dig needs at least three arguments")
    keys = list(map(get_go_value, arguments[:-2]))
    default, value = arguments[-2:]
    has_string_keys = all(type(key) is str for key in keys)
    for key in keys:
        if type(value) not in (dict, NilMap) or not has_string_keys:
            raise FunctionError("interface conversion: dig needs string keys and nested maps")
        if key not in value:
            return default
        value = value[key]
    return value


def _pick(mapping: dict[str, Any], *keys: str) -> dict[str, Any]:
    return {key: mapping[key] for key in keys if key in mapping}


def _omit(mapping: dict[str, Any], *keys: str) -> dict[str, Any]:
    return {key: mapping[key] for key in mapping.keys() - keys}


def _check_list(value: Any, action: str) -> list[Any]:
    if isinstance(value, list):
        return value
    if get_go_value(value) is None:
        raise FunctionError("runtime error: invalid memory address or nil pointer dereference")
    wordings = {"slice": "list should be type of slice or array but", "chunk": "Cannot chunk type"}
    raise FunctionError(f"{wordings.get(action, f'Cannot {action} on type')} {get_kind_name(value)}")


def _build_deep_key(value: Any) -> Hashable:
    """Return a key that is equal for two values exactly if they have the same types and contents."""
    if isinstance(value, list):
        return type(value), tuple(map(_build_deep_key, value))
    if isinstance(value, dict):
        return type(value), frozenset(zip(value, map(_build_deep_key, value.values()), strict=True))
    go_value = get_go_value(value)
    return go_value.__class__, go_value


def _build_list(*items: Any) -> list[Any]:
    return list(items)


def _take_first(items: Any) -> Any:
    return next(iter(_check_list(items, "find first")), None)


def _take_last(items: Any) -> Any:
    return next(reversed(_check_list(items, "find last")), None)


def _take_rest(items: Any) -> list[Any]:
    return _check_list(items, "find rest")[1:] if items != [] else NilList()


def _append(items: Any, item: Any) -> list[Any]:
    return [*_check_list(items, "push"), item]


def _prepend(items: Any, item: Any) -> list[Any]:
    return [item, *_check_list(items, "prepend")]


def _take_initial(items: Any) -> list[Any]:
    return _check_list(items, "find initial")[:-1] if items != [] else NilList()


def _slice(items: Any, *bounds: Any) -> Any:
    if not _check_list(items, "slice"):
        return None
    start = cast_int(remove_marks(bounds[0])) if bounds else 0
    end = cast_int(remove_marks(bounds[1])) if len(bounds) > 1 else len(items)
    if not 0 <= start <= end <= len(items):
        raise FunctionError("reflect.Value.Slice: slice index out of bounds")
    return type(items)(items[start:end])


def _concatenate(*lists: Any) -> list[Any]:
    return [item for items in lists for item in _check_list(items, "concat")] or NilList()


def _chunk(size: int, items: Any) -> NestedList:
    _check_list(items, "chunk")
    if size < 1:
        raise FunctionError("the size of a chunk must be positive")
    return NestedList(items[start : start + size] for start in range(0, len(items), size))


def _is_deeply_equal(left: Any, right: Any) -> bool:
    return _build_deep_key(left) == _build_deep_key(right)


def _reverse(items: Any) -> list[Any]:
    return _check_list(items, "find reverse")[::-1]


def _drop_empty(items: Any) -> list[Any]:
    return list(filter(None, _check_list(items, "compact")))


def _drop_duplicates(items: Any) -> list[Any]:
    return list({_build_deep_key(item): item for item in _check_list(items, "find uniq")}.values())


def _drop_items(items: Any, *excluded: Any) -> list[Any]:
    keys = set(map(_build_deep_key, excluded))
    return [item for item in _check_list(items, "find without") if _build_deep_key(item) not in keys]


def _has_item(item: Any, items: Any) -> bool:
    return get_go_value(items) is not None and _build_deep_key(item) in map(
        _build_deep_key, _check_list(items, "find has")
    )


@ignores_collection_size
def _default(default: Any, *values: Any) -> Any:
    return values[0] if values and values[0] else default


@ignores_collection_size
def _coalesce(*values: Any) -> Any:
    nil = next((Missing(value.reason) for value in values if type(value) is Missing), None)
    return next(filter(None, values), nil)


@ignores_collection_size
def _is_empty(value: Any) -> bool:
    return not value


@ignores_collection_size
def _are_all_set(*values: Any) -> bool:
    return all(values)


@ignores_collection_size
def _is_any_set(*values: Any) -> bool:
    return any(values)


@ignores_collection_size
def _choose(if_true: Any, if_false: Any, condition: bool) -> Any:
    return if_true if condition else if_false


_WITH_MUST_VARIANT: Final[dict[str, Function]] = {
    "append": _append,
    "chunk": _chunk,
    "compact": _drop_empty,
    "first": _take_first,
    "has": _has_item,
    "initial": _take_initial,
    "last": _take_last,
    "merge": _merge_maps,
    "mergeOverwrite": _merge_maps_with_override,
    "prepend": _prepend,
    "push": _append,
    "rest": _take_rest,
    "reverse": _reverse,
    "slice": _slice,
    "uniq": _drop_duplicates,
    "without": _drop_items,
}
"""Sprig functions with a `must` variant, which returns an error instead of panicking. Templates see no difference."""

COLLECTION_FUNCTIONS: Final[dict[str, Function]] = {
    "contains": _contains,
    "containsAll": _contains_all,
    "containsAny": _contains_any,
    "containsNone": _contains_none,
    "containsNotAll": _contains_not_all,
    "explodeMap": _explode_map,
    "in": _is_in,
    "mergeMap": _merge_map,
    "mergeMapWithOverride": _merge_map_with_override,
    "sprig_all": _are_all_set,
    "sprig_any": _is_any_set,
    "sprig_coalesce": _coalesce,
    "sprig_concat": _concatenate,
    "sprig_deepEqual": _is_deeply_equal,
    "sprig_default": _default,
    "sprig_dict": _build_dict,
    "sprig_dig": _dig,
    "sprig_empty": _is_empty,
    "sprig_get": _get,
    "sprig_hasKey": _has_key,
    "sprig_keys": _list_keys,
    "sprig_list": _build_list,
    "sprig_omit": _omit,
    "sprig_pick": _pick,
    "sprig_pluck": _pluck,
    "sprig_set": _set,
    "sprig_ternary": _choose,
    "sprig_tuple": _build_list,
    "sprig_unset": _unset,
    "sprig_values": _list_values,
    **{f"sprig_{name}": function for name, function in _WITH_MUST_VARIANT.items()},
    **{f"sprig_must{name[0].upper()}{name[1:]}": function for name, function in _WITH_MUST_VARIANT.items()},
}
