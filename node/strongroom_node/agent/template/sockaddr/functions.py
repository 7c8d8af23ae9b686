"""The functions of go-sockaddr: https://pkg.go.dev/github.com/hashicorp/go-sockaddr/template. No I/O."""

import re
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from ipaddress import ip_network
from itertools import groupby
from typing import Any, Final

from strongroom_node.agent.template.regex import Regex
from strongroom_node.agent.template.sockaddr.addresses import (
    FLAGS,
    NOT_FORWARDABLE_RFC,
    SPECIAL_PURPOSE_RFC,
    InterfaceAddress,
)
from strongroom_node.gotemplate import (
    BUILTINS,
    EvaluationBudget,
    Evaluator,
    Function,
    FunctionError,
    MissingKey,
    Syntax,
    parse,
)

_Predicate = Callable[[InterfaceAddress], bool]

_INTERFACE_FLAGS: Final = {**FLAGS, "point-to-point": FLAGS["pointtopoint"], "down": 0}
_ADDRESS_FLAGS: Final[dict[str, _Predicate]] = {
    "forwardable": lambda interface: not interface.is_in_rfc(NOT_FORWARDABLE_RFC),
    "global unicast": lambda interface: (
        not any(
            getattr(interface.address.ip, f"is_{kind}")
            for kind in ("unspecified", "loopback", "multicast", "link_local")
        )
    ),
    "interface-local multicast": lambda interface: _is_in_any(interface, "ff01::/16"),
    "link-local multicast": lambda interface: _is_in_any(interface, "224.0.0.0/24", "ff02::/16"),
    "link-local unicast": lambda interface: interface.address.ip.is_link_local,
    "loopback": lambda interface: interface.address.ip.is_loopback,
    "multicast": lambda interface: interface.address.ip.is_multicast,
    "unspecified": lambda interface: interface.address.ip.is_unspecified,
}
_SORT_KEYS: Final[dict[str, Callable[[InterfaceAddress], Any]]] = {
    "address": lambda interface: int(interface.address.ip),
    "default": lambda interface: not interface.has_default_route,
    "name": lambda interface: interface.name,
    "port": lambda _: 0,
    "private": lambda interface: not interface.is_in_rfc(SPECIAL_PURPOSE_RFC),
    "size": lambda interface: interface.address.network.prefixlen,
    "type": lambda interface: interface.address.version,
}


class _Addresses(list[InterfaceAddress]):
    go_type = "sockaddr.IfAddrs"


def evaluate_expression(expression: str, addresses: Sequence[InterfaceAddress]) -> str:
    """Evaluate an expression on the addresses of a host. Raises TemplateError."""
    host_addresses = _Addresses(addresses)
    functions: dict[str, Function] = {
        **BUILTINS,
        "GetAllInterfaces": lambda: host_addresses,
        "GetDefaultInterfaces": lambda: _Addresses(
            interface for interface in host_addresses if interface.has_default_route
        ),
        "GetPrivateInterfaces": lambda: _sort_routable(host_addresses, is_private=True),
        "GetPublicInterfaces": lambda: _sort_routable(host_addresses, is_private=False),
        "GetPrivateIP": lambda *_ignored: _read_first_attribute(
            "address", _sort_routable(host_addresses, is_private=True)
        ),
        "GetPublicIP": lambda *_ignored: _read_first_attribute(
            "address", _sort_routable(host_addresses, is_private=False)
        ),
        "GetPrivateIPs": lambda: _join_ips(_select_routable(host_addresses, is_private=True)),
        "GetPublicIPs": lambda: _join_ips(_select_routable(host_addresses, is_private=False)),
        "GetInterfaceIP": lambda pattern: _find_interface_ip(_include("name", str(pattern), host_addresses)),
        "GetInterfaceIPs": lambda pattern: _join_ips(_include("name", str(pattern), host_addresses)),
        "attr": _read_first_attribute,
        "exclude": _exclude,
        "include": _include,
        "join": _join,
        "limit": _limit,
        "math": _apply_math_to_all,
        "offset": _skip,
        "sort": _sort,
        "unique": _drop_adjacent_duplicates,
    }
    tree = parse("{{ " + expression + " }}", functions, syntax=Syntax(is_lenient=True))
    return Evaluator(tree, functions, EvaluationBudget(), MissingKey.ERROR).render(host_addresses)


def _check_addresses(value: Any) -> _Addresses:
    if not isinstance(value, _Addresses):
        raise FunctionError("wrong type for value; expected sockaddr.IfAddrs")
    return value


def _select_routable(addresses: _Addresses, *, is_private: bool) -> _Addresses:
    return _filter("rfc", SPECIAL_PURPOSE_RFC, _include("flag", "forwardable", addresses), is_included=is_private)


def _sort_routable(addresses: _Addresses, *, is_private: bool) -> _Addresses:
    return _sort("default,type,size", _include("flag", "up", _select_routable(addresses, is_private=is_private)))


def _join_ips(addresses: _Addresses) -> str:
    return _join("address", " ", _sort("type,size", addresses))


def _find_interface_ip(addresses: _Addresses) -> str:
    """Return the first forwardable address. Unlike go-sockaddr, fall back to a loopback address."""
    candidates = _include("flag", "forwardable", addresses) or _include("flag", "loopback", addresses)
    return _read_first_attribute("address", _sort("type,size", candidates))


def _read_first_attribute(attribute: str, value: Any) -> str:
    addresses = [value] if isinstance(value, InterfaceAddress) else _check_addresses(value)
    return addresses[0].read_attribute(attribute) if addresses else ""


def _join(attribute: str, separator: str, addresses: Any) -> str:
    return separator.join(interface.read_attribute(attribute) for interface in _check_addresses(addresses))


def _limit(count: int, addresses: Any) -> _Addresses:
    if count < 0:
        raise FunctionError("the limit must not be negative")
    return _Addresses(_check_addresses(addresses)[:count])


def _skip(count: int, addresses: Any) -> _Addresses:
    if abs(count) > len(_check_addresses(addresses)):
        raise FunctionError("unable to seek past the end of the interface array")
    return _Addresses(addresses[count:])


def _drop_adjacent_duplicates(attribute: str, addresses: Any) -> _Addresses:
    name = {"address": "string", "name": "name"}.get(attribute.lower())
    if name is None:
        raise FunctionError('unsupported unique constraint "{}"', attribute)
    runs = groupby(_check_addresses(addresses), lambda interface: interface.read_attribute(name))
    return _Addresses(next(run) for _, run in runs)


def _include(selector: str, values: str, addresses: Any) -> _Addresses:
    return _filter(selector, values, addresses, is_included=True)


def _exclude(selector: str, values: str, addresses: Any) -> _Addresses:
    return _filter(selector, values, addresses, is_included=False)


def _filter(selector: str, values: str, addresses: Any, *, is_included: bool) -> _Addresses:
    """Select addresses. As in go-sockaddr, the results for several networks, RFCs or types are concatenated."""
    predicates = _build_predicates(selector, values)
    pairs = [(interface, predicate) for predicate in predicates for interface in _check_addresses(addresses)]
    if selector.lower() == "type":
        pairs = [(interface, predicate) for interface in addresses for predicate in predicates]
    return _Addresses(interface for interface, predicate in pairs if predicate(interface) == is_included)


def _build_predicates(selector: str, values: str) -> list[_Predicate]:
    match selector.lower():
        case "address" | "name" | "port" as name:
            regex = Regex(values, EvaluationBudget())
            return [lambda interface: regex.matches(interface.read_attribute("string" if name == "address" else name))]
        case "flag" | "flags":
            return [_build_flag_predicate(values)]
        case "network":
            return [partial(InterfaceAddress.is_in, network=_parse_network(text)) for text in values.split("|")]
        case "rfc" | "rfcs":
            return [partial(InterfaceAddress.is_in_rfc, number=number) for number in values.split("|")]
        case "size" if re.fullmatch("[0-9]{1,3}", values):
            return [lambda interface: interface.address.network.prefixlen == int(values)]
        case "type" if set(values.lower().split("|")) <= {"ip", "ipv4", "ipv6", "unix"}:
            return [partial(_has_type, name) for name in values.lower().split("|")]
    raise FunctionError('invalid selector "{}" or value "{}"', selector, values)


def _has_type(name: str, address: InterfaceAddress) -> bool:
    return name in ("ip", f"ipv{address.address.version}")


def _is_in_any(address: InterfaceAddress, *networks: str) -> bool:
    return any(address.address.ip in ip_network(network) for network in networks)


def _parse_network(text: str) -> Any:
    try:
        return ip_network(text.replace("[", "").replace("]", ""), strict=False)
    except ValueError:
        raise FunctionError('invalid network "{}"', text) from None


def _build_flag_predicate(values: str) -> _Predicate:
    """Match an address whose interface has all the interface flags, or which has any of the address flags."""
    names = set(values.lower().split("|"))
    if not names <= {*_INTERFACE_FLAGS, *_ADDRESS_FLAGS}:
        raise FunctionError('unknown interface flag in "{}"', values)
    bits = {_INTERFACE_FLAGS[name] for name in names if name in _INTERFACE_FLAGS}
    predicates = [_ADDRESS_FLAGS[name] for name in names if name in _ADDRESS_FLAGS]
    return lambda interface: (
        (bool(bits) and interface.flags & sum(bits) == sum(bits)) or any(test(interface) for test in predicates)
    )


def _sort(criteria: str, addresses: Any) -> _Addresses:
    """Sort by insertion, as Go does for a short list. The order is partial, so other algorithms may differ."""
    clauses = [clause.strip() for clause in criteria.lower().split(",")]
    if not all(re.sub("^[+-]", "", clause) in _SORT_KEYS for clause in clauses):
        raise FunctionError('unknown sort type in "{}"', criteria)
    result = _Addresses()
    for interface in _check_addresses(addresses):
        index = len(result)
        while index and _precedes(interface, result[index - 1], clauses):
            index -= 1
        result.insert(index, interface)
    return result


def _precedes(left: InterfaceAddress, right: InterfaceAddress, clauses: Iterable[str]) -> bool:
    for clause in clauses:
        name = clause.lstrip("+-")
        left_key, right_key = _SORT_KEYS[name](left), _SORT_KEYS[name](right)
        if left.address.version != right.address.version:
            if name in ("address", "size"):
                continue
            right_key = right_key or name == "private"  # an address of the other family never counts as private
        if left_key != right_key:
            return bool(left_key < right_key) != clause.startswith("-")
    return False


def _apply_math_to_all(operation: str, value: str, addresses: Any) -> _Addresses:
    name = operation.lower()
    pattern = {"address": "[+-][0-9]{1,19}", "network": "[+-][0-9]{1,19}", "mask": "[0-9]{1,3}"}.get(name)
    if pattern is None or not re.fullmatch(pattern, value):
        raise FunctionError('invalid math operation "{}" or value "{}"; an offset needs a sign', operation, value)
    return _Addresses(_apply_math(interface, name, int(value)) for interface in _check_addresses(addresses))


def _apply_math(address: InterfaceAddress, operation: str, number: int) -> InterfaceAddress:
    ip, network, bits = int(address.address.ip), address.address.network, address.address.max_prefixlen
    if operation == "address":
        return address.with_address((ip + number) % (1 << bits), network.prefixlen)
    if operation == "network":
        return address.with_address(int(network.network_address) + number % network.num_addresses, network.prefixlen)
    if number > bits:
        raise FunctionError(f"the mask must be between 0 and {bits}")
    return address.with_address(ip >> bits - number << bits - number, min(number, network.prefixlen))
