"""Hosts, paths, and the patterns that match them. No I/O.

A path is matched and forwarded exactly as the caller wrote it. But an upstream may decode it repeatedly, ignore its
case, or read a backslash as a slash. So a path is rejected if one of these readings could have a dot segment, or belong
to a more specific pattern.
"""

import re
import unicodedata
from collections.abc import Collection
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, NamedTuple
from urllib.parse import unquote

from strongroom_node.broker import limits
from strongroom_node.broker.errors import Cause, RelayFailed

HTTPS_PORT: Final = 443
DECODING_ROUNDS_MAX: Final = 4
"""A URL inside a URL needs two rounds. Without a limit, `%252525…` would take quadratic time."""

_AUTHORITY: Final = re.compile(r"(?:([A-Za-z0-9_.-]{1,254})|\[([0-9A-Fa-f:.]{2,45})\])(?::([0-9]{1,5}))?")
_LABEL: Final = re.compile(r"[a-z0-9_-]{1,63}")
_PATH_TARGET: Final = re.compile(r"/(?![/\\])[!\"$-~]*")
"""Printable ASCII without a fragment. URL parsers take what follows two leading slashes for a host."""
_DOT_SEGMENT: Final = re.compile(r"/\.\.?(?:[/;?#\0]|\Z)")
_IGNORED_CHARACTERS: Final = re.compile(r"[\x01-\x20]")
_UNICODE_ESCAPE: Final = re.compile(r"%[uU]([0-9A-Fa-f]{4})")
"""No standard has it, but IIS and Jetty decode it."""
_OVERLONG_ASCII: Final = re.compile(r"(?:[\xc0\xc1]|\xe0[\x80\x81]|\xf0\x80[\x80\x81])[\x80-\xbf]")
"""Invalid UTF-8 that old decoders accept. The last two bytes hold the character's seven bits."""
_ASCII_VARIANTS: Final = re.compile(r"[\u017f\u2024\u2025\ufe30\ufe52\ufe68\uff01-\uff5e]+")
"""A long s, other dots and backslashes, and full-width forms. Normalizing other text can expand it 18-fold."""
_PATH_PARAMETERS: Final = re.compile(r";[^/]*")
_PATH_END: Final = re.compile(r"[?#\0]")
_SLASHES: Final = re.compile(r"//+")


class Authority(NamedTuple):
    """A host in lower case, without brackets or a trailing dot, and a port."""

    host: str
    port: int

    def __str__(self) -> str:
        """Format the authority for a `Host` header."""
        return self.with_port.removesuffix(f":{HTTPS_PORT}")

    @property
    def with_port(self) -> str:
        """The authority as the target of a CONNECT."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def ip_address(self) -> IPv4Address | IPv6Address | None:
        """The host as an IP address, or None for a name."""
        try:
            return ip_address(self.host)
        except ValueError:
            return None

    @property
    def is_loopback(self) -> bool:
        """Whether the host is `localhost` or a loopback address."""
        address = self.ip_address
        return self.host == "localhost" if address is None else address.is_loopback


def parse_authority(text: str, default_port: int = 0) -> Authority | None:
    """Parse `HOST[:PORT]`, or return None. Without `default_port`, the port is required."""
    match = _AUTHORITY.fullmatch(text)
    if match is None:
        return None
    name, address, port = match.groups()
    authority = Authority((name or address).lower().removesuffix("."), int(port) if port else default_port)
    if name:
        is_valid_host = all(map(_LABEL.fullmatch, authority.host.split(".")))
    else:
        is_valid_host = isinstance(authority.ip_address, IPv6Address)
    if not is_valid_host or not 0 < authority.port < 2**16:
        return None
    return authority


def parse_path(target: str) -> str:
    """Return the path of a request's target, without the query. Raises RelayFailed."""
    if not _PATH_TARGET.fullmatch(target):
        raise RelayFailed(Cause.INVALID_PATH, "the target must be a path that starts with one slash, without a #")
    path = target.partition("?")[0]
    if path.count("%") > limits.PATH_ESCAPES_MAX:
        raise RelayFailed(Cause.INVALID_PATH, f"the path has more than {limits.PATH_ESCAPES_MAX} percent signs")
    if _DOT_SEGMENT.search(_decode_path(path)):
        raise RelayFailed(Cause.INVALID_PATH, 'the path has a "." or ".." segment')
    return path


def _list_decodings(path: str) -> list[str]:
    """List a path, and what each round of decoding changes it to. Raises RelayFailed."""
    decodings = [path]
    while (decoded := _unquote_bytes(decodings[-1])) != decodings[-1]:
        if len(decodings) > DECODING_ROUNDS_MAX:
            raise RelayFailed(Cause.INVALID_PATH, f"the path is percent-encoded more than {DECODING_ROUNDS_MAX} times")
        decodings.append(decoded)
    return decodings


def _decode_path(path: str) -> str:
    path = _list_decodings(path)[-1]
    if not path.isascii():
        path = _OVERLONG_ASCII.sub(lambda match: chr((ord(match[0][-2]) & 1) << 6 | ord(match[0][-1]) & 0x3F), path)
        path = path.encode("latin-1").decode(errors="replace")
        path = _ASCII_VARIANTS.sub(lambda match: unicodedata.normalize("NFKC", match[0]), path)
    return _IGNORED_CHARACTERS.sub("", path).replace("\\", "/")


def _unquote_bytes(path: str) -> str:
    """Decode one round of escapes. Each character of the argument and of the result stands for one byte."""
    path = _UNICODE_ESCAPE.sub(lambda match: chr(int(match[1], 16)).encode(errors="replace").decode("latin-1"), path)
    return unquote(path, "latin-1")


def _normalize_path(path: str) -> str:
    """Return a path as the most lenient upstream would read it."""
    return _SLASHES.sub("/", _PATH_PARAMETERS.sub("", _decode_path(path))).lower()


def _list_readings(path: str) -> set[str]:
    """List the normalized paths that upstreams could take a path for."""
    decodings = _list_decodings(path)
    # Servlet containers remove parameters before they decode, so `;%2Fa` disappears. A proxy may have decoded first.
    spellings = {decodings[-1], *(_PATH_PARAMETERS.sub("", each) for each in decodings if ";" in each)}
    readings = set(map(_normalize_path, spellings))
    readings |= {_PATH_END.split(reading, 1)[0] for reading in readings}
    return readings | {reading.rstrip("/") for reading in readings}


class PathPattern(NamedTuple):
    """One path, or all that start with it."""

    path: str
    is_prefix: bool

    @property
    def specificity(self) -> tuple[int, bool]:
        """The order of patterns that match one path: the longer wins, and then the exact one."""
        return len(self.path), not self.is_prefix

    def matches(self, path: str) -> bool:
        """Return whether a path matches, byte for byte."""
        return path.startswith(self.path) if self.is_prefix else path == self.path

    def normalize(self) -> PathPattern:
        """Return the pattern as the most lenient upstream would read it."""
        path = _normalize_path(self.path)
        return self._replace(path=path if self.is_prefix else path.rstrip("/") or "/")


def select_pattern(patterns: Collection[PathPattern], path: str) -> PathPattern | None:
    """Return the most specific pattern that matches a result of `parse_path`, or None. Raises RelayFailed."""
    matching = [pattern for pattern in patterns if pattern.matches(path)]
    if not matching:
        return None
    selected = max(matching, key=lambda pattern: pattern.specificity)
    specificity = selected.normalize().specificity
    # A matching pattern has already lost, as the prefix `/a/` does to the exact `/a/`.
    rivals = [each for each in patterns if each not in matching and each.normalize().specificity > specificity]
    readings = _list_readings(path) if rivals else ()
    for rival in rivals:
        if any(map(rival.normalize().matches, readings)):
            message = f"the upstream could read the path as one of another service; write {rival.path} exactly so"
            raise RelayFailed(Cause.AMBIGUOUS_PATH, message)
    return selected
