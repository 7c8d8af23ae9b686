"""Sprig's functions on file paths and URLs, which follow Go's packages `path` and `net/url`."""

import posixpath
import re
from typing import Any, Final
from urllib.parse import quote, unquote_to_bytes

from strongroom_node.gotemplate import Function, FunctionError
from strongroom_node.gotemplate.limits import check_item_count
from strongroom_node.gotemplate.values import from_bytes, to_bytes

_URL_PARTS: Final = ("scheme", "userinfo", "host", "hostname", "path", "query", "opaque", "fragment")
_SCHEME: Final = re.compile("[A-Za-z][A-Za-z0-9+.-]*:")
_PORT: Final = re.compile(r":[0-9]*\Z")
_HOSTNAME: Final = re.compile(r"\[([0-9A-Fa-f.:]*+(?:%25[^\]]*+)?)\]|((?:[^\0- #%/?@[\\^`{|}]|%[89A-Fa-f].|%25)*+)")
_USERINFO: Final = re.compile("[A-Za-z0-9._:~!$&'()*+,;=%@-]*")


def _clean_path(path: str) -> str:
    check_item_count(path.count("/"))
    return posixpath.normpath(path).replace("//", "/")  # POSIX keeps two leading slashes


def _get_basename(path: str) -> str:
    return path.rstrip("/").rpartition("/")[2] or ("/" if path else ".")


def _get_dirname(path: str) -> str:
    return _clean_path(path[: path.rfind("/") + 1])


def _get_extension(path: str) -> str:
    _, dot, extension = path.rpartition("/")[2].rpartition(".")
    return dot and dot + extension


def _is_absolute(path: str) -> bool:
    return path.startswith("/")


def _unescape(text: str) -> str:
    if re.search("%(?![0-9A-Fa-f]{2})", text):
        raise FunctionError("unable to parse url: invalid URL escape")
    return from_bytes(unquote_to_bytes(to_bytes(text)))


def _escape(text: str, safe: str) -> str:
    check_item_count(len(text))
    return quote(to_bytes(text), safe)


def _normalize_userinfo(userinfo: str) -> str:
    if not _USERINFO.fullmatch(userinfo):
        raise FunctionError("unable to parse url: invalid userinfo")
    return ":".join(_escape(_unescape(part), "$&+,;=") for part in userinfo.split(":", 1))


def _parse_url(url: str) -> dict[str, Any]:
    check_item_count(len(url))
    parts: dict[str, Any] = dict.fromkeys(_URL_PARTS, "")
    remainder, _, fragment = url.partition("#")
    if re.search("[\0-\x1f\x7f]", remainder):
        raise FunctionError("unable to parse url: invalid control character in URL")
    if scheme := _SCHEME.match(remainder):
        parts["scheme"], remainder = scheme[0][:-1].lower(), remainder[scheme.end() :]
    remainder, _, parts["query"] = remainder.partition("?")
    parts["fragment"] = _unescape(fragment)
    if scheme and not remainder.startswith("/"):
        return parts | {"opaque": remainder}
    if ":" in remainder.partition("/")[0]:
        raise FunctionError("unable to parse url: first path segment in URL cannot contain colon")
    if remainder.startswith("//") and (scheme or not remainder.startswith("///")):
        authority, slash, path = remainder[2:].partition("/")
        userinfo, _, host = authority.rpartition("@")
        hostname, has_port = _PORT.subn("", host)
        match = _HOSTNAME.fullmatch(hostname)
        if match is None or (":" in (match[2] or "") and not has_port):  # a list such as `a:1,b:2` is valid
            raise FunctionError("unable to parse url: invalid host or port")
        parts["userinfo"] = _normalize_userinfo(userinfo)
        parts |= {"host": _unescape(host), "hostname": _unescape(match[1] or match[2] or "")}
        remainder = slash + path
    return parts | {"path": _unescape(remainder)}


def _join_url(parts: dict[str, Any]) -> str:
    values = [parts.get(name, "") for name in _URL_PARTS]
    if not all(isinstance(value, str) for value in values):
        raise FunctionError("unable to parse a key, must be of type string")
    scheme, userinfo, host, _, path, query, opaque, fragment = values
    authority = (userinfo and _normalize_userinfo(userinfo) + "@") + _escape(host, "!$&'()*+,;=:[]<>\"")
    path = path if path == "*" else _escape(path, "$&+,/:;=@")
    if host and path and not path.startswith("/"):
        path = f"/{path}"
    if authority or (scheme and path):
        path = f"//{authority}{path}"
    elif ":" in path.partition("/")[0]:
        path = f"./{path}"
    suffix = (query and f"?{query}") + (fragment and "#" + _escape(fragment, "$&+,/:;=?@!()*"))
    return f"{scheme and scheme + ':'}{opaque or path}{suffix}"


PATH_FUNCTIONS: Final[dict[str, Function]] = {
    **dict.fromkeys(("sprig_base", "sprig_osBase"), _get_basename),
    **dict.fromkeys(("sprig_clean", "sprig_osClean"), _clean_path),
    **dict.fromkeys(("sprig_dir", "sprig_osDir"), _get_dirname),
    **dict.fromkeys(("sprig_ext", "sprig_osExt"), _get_extension),
    **dict.fromkeys(("sprig_isAbs", "sprig_osIsAbs"), _is_absolute),
    "sprig_urlJoin": _join_url,
    "sprig_urlParse": _parse_url,
}
