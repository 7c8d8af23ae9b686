"""The `broker` block. An unknown, repeated or empty setting is an error, because ignoring it could widen access."""

import re
from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

from strongroom_node import hcl
from strongroom_node.broker.errors import RelayFailed
from strongroom_node.broker.headers import KeyPlacement, can_carry_key, is_relayable_method
from strongroom_node.broker.targets import HTTPS_PORT, Authority, PathPattern, parse_authority, parse_path

SERVICE_SETTINGS: Final = ("host", "methods", "secret", "field", "env", "username", "header", "prefix")
LISTENER_SETTINGS: Final = ("address", "ca_key_file", "tls_cert_file", "tls_key_file")

_SERVICE_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")
"""One segment of a policy's path, without its wildcards."""
_NUMBER: Final = re.compile(r"[0-9]+|0x[0-9a-f]*")
"""URL parsers take a host with such a last label for an IPv4 address, as in `127.1`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """The requests that get one key. Empty `methods` means all."""

    name: str
    authority: Authority
    pattern: PathPattern
    methods: frozenset[str]
    secret: str
    field: str
    placement: KeyPlacement
    placeholder_names: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SharedBrokerConfig:
    """The `broker` block of `strongroom proxy`."""

    services: tuple[Service, ...]
    address: Authority
    ca_key_file: str
    tls_cert_file: str
    tls_key_file: str


class _Settings:
    """The settings of one block. Every method raises HCLError, whose message quotes no value."""

    def __init__(self, block: hcl.Block, names: Collection[str], nested_block: str = "") -> None:
        self._position = block.position
        self._values: dict[str, hcl.Value] = {}
        for item in block.body.items:
            if nested_block and item.name == nested_block:
                continue
            if item.name not in names:
                allowed = ", ".join(filter(None, (*names, nested_block)))
                raise hcl.HCLError(item.position, f'"{item.name}" is not allowed here, only {allowed}')
            if item.name in self._values or len(item.keys) > 1:
                raise hcl.HCLError(item.position, f"{item.name} must be set once, without a label")
            self._values[item.name] = item.value

    def build_error(self, name: str, reason: str) -> hcl.HCLError:
        value = self._values.get(name)
        return hcl.HCLError(self._position if value is None else value.position, f"{name} {reason}")

    def read_string(self, name: str, *, is_required: bool = False) -> str:
        if name in self._values:
            return self._parse_string(name, self._values[name])
        if is_required:
            raise self.build_error(name, "is required")
        return ""

    def read_strings(self, name: str) -> tuple[str, ...]:
        if name not in self._values:
            return ()
        value = self._values[name]
        if not isinstance(value, hcl.ListValue) or not value.items:
            raise self.build_error(name, "must be a list of at least one string")
        return tuple(self._parse_string(name, item) for item in value.items)

    def _parse_string(self, name: str, value: hcl.Value) -> str:
        text = value.text if isinstance(value, hcl.Literal) and value.kind is hcl.Kind.STRING else ""
        if not text or not text.isprintable():
            raise self.build_error(name, "needs a string that is neither empty nor has control characters")
        return text


def parse_local_config(text: str) -> tuple[Service, ...]:
    """Parse the file of `run -broker`. Raises HCLError."""
    tree = hcl.parse(text, has_secrets=True)
    _Settings(hcl.Block((), tree, tree), (), "broker")
    blocks = _list_blocks(tree, "broker", 0)
    if len(blocks) != 1:
        raise hcl.HCLError(tree.position, "expected one broker block")
    _Settings(blocks[0], (), "service")
    return _decode_services(blocks[0])


def decode_shared_config(block: hcl.Block) -> SharedBrokerConfig:
    """Decode the `broker` block of `strongroom proxy`. Raises HCLError."""
    if block.labels:
        raise hcl.HCLError(block.position, "expected broker { ... }")
    settings = _Settings(block, LISTENER_SETTINGS, "service")
    address = parse_authority(settings.read_string("address", is_required=True))
    if address is None:
        raise settings.build_error("address", "must be HOST:PORT")
    tls_cert_file = settings.read_string("tls_cert_file")
    tls_key_file = settings.read_string("tls_key_file")
    if bool(tls_cert_file) != bool(tls_key_file):
        raise settings.build_error("tls_cert_file", "and tls_key_file must be set together")
    if not tls_cert_file and not address.is_loopback:
        raise settings.build_error("address", "needs tls_cert_file unless it is loopback, because callers send tokens")
    return SharedBrokerConfig(
        services=_decode_services(block),
        address=address,
        ca_key_file=settings.read_string("ca_key_file", is_required=True),
        tls_cert_file=tls_cert_file,
        tls_key_file=tls_key_file,
    )


def _list_blocks(parent: hcl.ObjectValue, name: str, label_count: int) -> list[hcl.Block]:
    blocks = list(hcl.blocks(parent, name, label_count))
    invalid_positions = [item.position for item in parent.find_all(name) if not _has_only_objects(item.value)]
    invalid_positions += [block.position for block in blocks if len(block.labels) != label_count]
    if invalid_positions:
        raise hcl.HCLError(invalid_positions[0], f"expected {name} " + '"NAME" ' * label_count + "{ ... }")
    return blocks


def _has_only_objects(value: hcl.Value) -> bool:
    elements = value.items if isinstance(value, hcl.ListValue) else (value,)
    return all(isinstance(element, hcl.ObjectValue) for element in elements)


def _decode_services(broker: hcl.Block) -> tuple[Service, ...]:
    services: list[Service] = []
    for block in _list_blocks(broker.body, "service", 1):
        service = _decode_service(block)
        for other in services:
            if other.name == service.name or (other.authority, other.pattern) == (service.authority, service.pattern):
                raise hcl.HCLError(block.position, f'the service "{other.name}" already has this name or this host')
        services.append(service)
    if not services:
        raise hcl.HCLError(broker.position, "the broker needs at least one service")
    return tuple(services)


def _decode_service(block: hcl.Block) -> Service:
    if not _SERVICE_NAME.fullmatch(block.labels[0]):
        raise hcl.HCLError(block.position, 'a service\'s name has up to 64 letters, digits, "_", "." and "-"')
    settings = _Settings(block, SERVICE_SETTINGS)
    methods = settings.read_strings("methods")
    if not all(map(is_relayable_method, methods)):
        raise settings.build_error("methods", "must be in capitals, and not TRACE, TRACK or CONNECT")
    secret = settings.read_string("secret", is_required=True).removeprefix("/")
    if {"", ".", ".."} & set(secret.split("/")):
        raise settings.build_error("secret", 'must be a path in which no segment is empty, "." or ".."')
    placeholder_names = settings.read_strings("env")
    if not all(map(is_variable_name, placeholder_names)):
        raise settings.build_error("env", "must list names of letters, digits and underscores")
    authority, pattern = _decode_host(settings)
    return Service(
        name=block.labels[0],
        authority=authority,
        pattern=pattern,
        methods=frozenset(methods),
        secret=secret,
        field=settings.read_string("field", is_required=True),
        placement=_decode_placement(settings),
        placeholder_names=placeholder_names,
    )


def is_variable_name(name: str) -> bool:
    """Return whether shells accept a name for an environment variable."""
    return name.isascii() and name.isidentifier()


def _decode_host(settings: _Settings) -> tuple[Authority, PathPattern]:
    host, slash, rest = settings.read_string("host", is_required=True).partition("/")
    authority = parse_authority(host, HTTPS_PORT)
    if authority is None:
        raise settings.build_error("host", "must be NAME[:PORT][/PATH], without a scheme or a wildcard in the name")
    if authority.ip_address is not None or _NUMBER.fullmatch(authority.host.rpartition(".")[2]):
        raise settings.build_error("host", "must have a name, because the broker's CA excludes IP addresses")
    path = slash + rest
    if path.endswith("/"):  # a copied base URL would send no key, and reading it as a prefix could widen access
        raise settings.build_error("host", 'ends with "/": add * to match all paths below it, or $ for only that path')
    path = path[:-1] if path.endswith(("*", "/$")) else path
    pattern = PathPattern(path or "/", is_prefix=rest.endswith("*") or not slash)
    if "*" in pattern.path or "?" in pattern.path:
        raise settings.build_error("host", "may have a * only at its end, and no query")
    try:
        parse_path(pattern.path)
    except RelayFailed as error:
        raise settings.build_error("host", f"matches no request: {error}") from error
    return authority, pattern


def _decode_placement(settings: _Settings) -> KeyPlacement:
    username = settings.read_string("username")
    header = settings.read_string("header")
    prefix = settings.read_string("prefix")
    if ":" in username or (username and header):
        raise settings.build_error("username", "cannot contain a colon, or be combined with header")
    if prefix.startswith(" ") or (prefix and not header):
        raise settings.build_error("prefix", "needs header, and cannot start with a space")
    if header and not can_carry_key(header):
        raise settings.build_error("header", "must be the name of a header that does not control the connection")
    return KeyPlacement(header, prefix) if header else KeyPlacement(username=username)
