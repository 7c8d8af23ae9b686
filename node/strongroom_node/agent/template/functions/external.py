"""The functions that need the state of an evaluation: dependencies, environment, time, randomness or step budget."""

import posixpath
import re
import string
from collections.abc import Mapping
from types import MethodType
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import parse_qsl, unquote

from strongroom_node.agent.template.dependencies import (
    Dependency,
    FileContents,
    FileWrite,
    HostAddress,
    Pairs,
    PKICertificate,
    PluginOutput,
    SecretList,
    SecretRead,
    SecretWrite,
)
from strongroom_node.agent.template.functions.scratch import Scratch
from strongroom_node.agent.template.inputs import DependencyValue, Inputs, Options
from strongroom_node.agent.template.responses import PEMBundle, Secret
from strongroom_node.gotemplate import Budget, Evaluator, Function, FunctionError
from strongroom_node.gotemplate.signatures import shallow
from strongroom_node.gotemplate.times import RFC3339, Time
from strongroom_node.gotemplate.values import NilStringList, StringList, Struct, is_integer, to_bytes

if TYPE_CHECKING:
    from strongroom_node.agent.template.regex.matcher import Regex

DEPENDENCIES_MAX: Final = 10_000
"""Each dependency is a request, and each `writeToFile` a file, so a loop must not create a million of them."""

_ALPHANUMERIC: Final = string.ascii_letters + string.digits


def _parse_path(path: str, operation: str) -> str:
    """Remove empty segments, `.` and `..` as Vault's client does. The server rejects them."""
    path = posixpath.normpath("/" + path.strip().strip("/")).lstrip("/")
    if not path:
        raise FunctionError(f'vault.{operation}: invalid format: ""')
    return path


def _split_query(path: str) -> tuple[str, Pairs]:
    path, _, query = path.strip().partition("#")[0].partition("?")
    return _parse_path(unquote(path), "read"), tuple(parse_qsl(query, keep_blank_values=True))


def _parse_pairs(arguments: tuple[str, ...]) -> Pairs:
    data = {}
    for argument in filter(None, arguments):
        key, separator, value = argument.partition("=")
        if not separator:
            raise FunctionError('not k=v pair "{}"', argument)
        data[key.strip()] = value.strip()
    return tuple(sorted(data.items()))


class ExternalFunctions:
    """The state of one evaluation. Its methods are template functions, and record what the template uses."""

    def __init__(
        self,
        values: Mapping[Dependency, DependencyValue],
        inputs: Inputs,
        options: Options,
        evaluator: Evaluator,
        budget: Budget,
    ) -> None:
        self._values = values
        self._inputs = inputs
        self._options = options
        self._evaluator = evaluator
        self._budget = budget
        self._scratch = Scratch()
        self._used: dict[Dependency, Any] = {}
        self._is_read_missing = False
        self._regexes: dict[str, Regex] = {}
        self.writes: list[FileWrite] = []
        self.certificates: dict[PKICertificate, tuple[PEMBundle, set[str]]] = {}
        """Each certificate so far, with the names of the fields that the template has read."""

    @property
    def used(self) -> tuple[Dependency, ...]:
        """The dependencies so far, in order of first use."""
        return tuple(self._used)

    @property
    def missing(self) -> tuple[Dependency, ...]:
        """The dependencies so far that have no value, or an incomplete one."""
        return (*(dependency for dependency, value in self._used.items() if value is None), *self.lost_keys)

    @property
    def lost_keys(self) -> tuple[PKICertificate, ...]:
        """The reused certificates whose key the template has read, although no file held it."""
        certificates = self.certificates.items()
        return tuple(request for request, (bundle, names) in certificates if bundle.is_key_lost and "Key" in names)

    def bind(self) -> dict[str, Function]:
        """Return the functions of this evaluation by name."""
        return {name: MethodType(method, self) for name, method in EXTERNAL_FUNCTIONS.items()}

    def _recall(self, dependency: Dependency) -> Any:
        if dependency not in self._used:
            if len(self._used) >= DEPENDENCIES_MAX:
                raise FunctionError(f"the template has more than {DEPENDENCIES_MAX:,} dependencies")
            value = self._values.get(dependency)
            has_effect = isinstance(dependency, (SecretWrite, PKICertificate, PluginOutput))
            if value is None and has_effect and (self._is_read_missing or self.lost_keys):
                return None  # its arguments may stem from the missing value, so it waits for the next evaluation
            self._is_read_missing |= value is None and not has_effect
            if isinstance(dependency, PKICertificate) and isinstance(value, PEMBundle):
                _, accessed = self.certificates[dependency] = (value, set())
                self._used[dependency] = value.build_struct(accessed)
            else:
                self._used[dependency] = value.build_struct() if isinstance(value, Secret) else value
        return self._used[dependency]

    def read_secret(self, *arguments: str) -> Any:
        """Read a path, or write to it if `key=value` arguments follow."""
        if len(arguments) > 1:
            data = _parse_pairs(arguments[1:])
            return self._recall(SecretWrite(_parse_path(arguments[0], "write"), data))
        return self._recall(SecretRead(*_split_query(arguments[0]))) if arguments else None

    def list_secrets(self, path: str) -> StringList:
        """List the keys below a path, sorted."""
        keys = self._recall(SecretList(_parse_path(path, "list"))) if path else None
        return StringList(sorted(keys)) if keys else NilStringList()

    def issue_certificate(self, *arguments: str) -> Any:
        """Return the certificate that a path issues for `key=value` arguments."""
        if not arguments:
            return None
        data = _parse_pairs(arguments[1:])
        path, _ = _split_query(arguments[0])
        return self._recall(PKICertificate(path, data, self._options.certificate_destinations))

    def read_file(self, path: str) -> str:
        """Return the contents of a local file."""
        if path and not path.strip():
            raise FunctionError('file: invalid format: ""')
        return (path and self._recall(FileContents(path.strip(), self._options.sandbox_path))) or ""

    def run_plugin(self, program: str, *arguments: str) -> str:
        """Return the output of a program."""
        if not program:
            return ""
        return self._recall(PluginOutput(program, tuple(filter(None, map(str.strip, arguments))))) or ""

    def resolve_address(self, *words: str) -> str:
        """Return an address of this host."""
        return self._recall(HostAddress(" ".join(words))) or ""

    def write_file(self, path: str, user: str, group: str, mode: str, *arguments: str) -> str:
        """Request a write of the last argument. The one before it may hold the flags `append` and `newline`."""
        if not arguments:
            raise FunctionError("the contents are missing")
        if not re.fullmatch("0*[0-7]{1,10}", mode):
            raise FunctionError('strconv.ParseUint: parsing "{}": invalid syntax', mode)
        if len(self.writes) >= DEPENDENCIES_MAX:
            raise FunctionError(f"the template writes more than {DEPENDENCIES_MAX:,} files")
        flags = arguments[0] if len(arguments) == 2 else ""
        contents = to_bytes(arguments[-1] + ("\n" if "newline" in flags else ""))
        self.writes.append(FileWrite(path, contents, user, group, int(mode, 8) & 0o777, "append" in flags))
        return ""

    def read_variable(self, name: str) -> str:
        """Return an environment variable, or "" if it is not set."""
        return self._inputs.environment.get(name, "")

    def read_variable_or_default(self, name: str, default: str) -> str:
        """Return an environment variable, even an empty one, or the default if it is not set."""
        return self._inputs.environment.get(name, default)

    def require_variable(self, name: str) -> str:
        """Return an environment variable that must not be empty."""
        if value := self.read_variable(name):
            return value
        raise FunctionError("required environment variable {} is empty", name)

    def read_time(self) -> Time:
        """Return the current time in UTC."""
        return Time(round(self._inputs.now * 1e6) * 1000)

    def format_timestamp(self, *layouts: str) -> str:
        """Format the current time with a Go layout or "unix". The default is RFC 3339."""
        if len(layouts) > 1:
            raise FunctionError(f"timestamp: wrong number of arguments, expected 0 or 1, but got {len(layouts)}")
        layout = layouts[0] if layouts else RFC3339
        return str(int(self._inputs.now)) if layout == "unix" else self.read_time().format(layout)

    def choose_integer(self, low: int, high: int) -> int:
        """Return a random integer from `low` up to but excluding `high`."""
        if high <= low:
            raise FunctionError("invalid argument to Intn")
        return low + self._inputs.random_below(high - low)

    def generate_alphanumeric(self, length: int) -> str:
        """Return random letters and digits."""
        self._budget.spend(max(length, 0))
        return "".join(_ALPHANUMERIC[self._inputs.random_below(len(_ALPHANUMERIC))] for _ in range(length))

    def format_date(self, layout: str, date: Any) -> str:
        """Format a time or Unix seconds in UTC. As in Sprig, any other value means the current time."""
        if isinstance(date, Time):
            return date.format(layout)
        return (Time(date * 1_000_000_000) if is_integer(date) else self.read_time()).format(layout)

    def match_regex(self, pattern: str, text: str) -> bool:
        """Return whether a regular expression matches anywhere in the text."""
        return self._compile_regex(pattern).search(text) is not None

    def replace_regex(self, pattern: str, replacement: str, text: str) -> str:
        """Replace every match. `$1` and `${name}` in the replacement refer to groups."""
        return self._compile_regex(pattern).replace_all(text, replacement)

    def replace_regex_in(self, pattern: str, text: str, replacement: str) -> str:
        """Replace every match, with the arguments in Sprig's order."""
        return self.replace_regex(pattern, replacement, text)

    def find_regex(self, pattern: str, text: str) -> str:
        """Return the first match, or ""."""
        spans = self._compile_regex(pattern).search(text)
        return text[spans[0] : spans[1]] if spans else ""

    def _compile_regex(self, pattern: str) -> "Regex":
        from strongroom_node.agent.template.regex.matcher import Regex  # noqa: PLC0415 - few templates need it

        if pattern not in self._regexes:
            self._regexes[pattern] = Regex(pattern, self._budget)
        return self._regexes[pattern]

    @shallow
    def get_scratch(self) -> Struct:
        """Return the scratch pad of this evaluation."""
        return self._scratch

    def execute_template(self, name: str, *data: Any) -> str:
        """Render a defined template into a string."""
        if len(data) > 1:
            raise FunctionError(f"executeTemplate: wrong number of arguments, expected 1 or 2, but got {len(data) + 1}")
        return self._evaluator.render_template(name, data[0] if data else None)


EXTERNAL_FUNCTIONS: Final[dict[str, Function]] = {
    "secret": ExternalFunctions.read_secret,
    "secrets": ExternalFunctions.list_secrets,
    "pkiCert": ExternalFunctions.issue_certificate,
    "file": ExternalFunctions.read_file,
    "plugin": ExternalFunctions.run_plugin,
    "sockaddr": ExternalFunctions.resolve_address,
    "writeToFile": ExternalFunctions.write_file,
    "env": ExternalFunctions.read_variable,
    "envOrDefault": ExternalFunctions.read_variable_or_default,
    "mustEnv": ExternalFunctions.require_variable,
    "timestamp": ExternalFunctions.format_timestamp,
    "scratch": ExternalFunctions.get_scratch,
    "executeTemplate": ExternalFunctions.execute_template,
    "regexMatch": ExternalFunctions.match_regex,
    "regexReplaceAll": ExternalFunctions.replace_regex,
    "sprig_regexFind": ExternalFunctions.find_regex,
    "sprig_regexReplaceAll": ExternalFunctions.replace_regex_in,
    "sprig_date": ExternalFunctions.format_date,
    "sprig_randAlphaNum": ExternalFunctions.generate_alphanumeric,
    "sprig_env": ExternalFunctions.read_variable,
    "sprig_now": ExternalFunctions.read_time,
    "sprig_randInt": ExternalFunctions.choose_integer,
}
