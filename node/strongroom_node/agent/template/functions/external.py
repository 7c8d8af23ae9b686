"""Template functions that need the state of an evaluation: its dependencies, environment or scratch pad."""

import posixpath
import re
from collections.abc import Mapping
from types import MethodType
from typing import Any, Final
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
from strongroom_node.agent.template.inputs import DependencyValue, EvaluationInputs, TemplateOptions
from strongroom_node.agent.template.responses import PEMBundle, Secret
from strongroom_node.gotemplate import Evaluator, Function, FunctionError
from strongroom_node.gotemplate.signatures import ignores_collection_size
from strongroom_node.gotemplate.values import Missing, NilStringList, StringList, Struct, to_bytes

DEPENDENCIES_MAX: Final = 10_000
"""The limit on an evaluation's dependencies, and on its `writeToFile` calls. Each costs a request or a file write."""


def _parse_path(path: str, operation: str) -> str:
    """Remove empty segments, `.` and `..` as Vault's client does. The server rejects them."""
    path = posixpath.normpath("/" + path.strip("/")).lstrip("/")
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
        inputs: EvaluationInputs,
        options: TemplateOptions,
        evaluator: Evaluator,
    ) -> None:
        self._values = values
        self._inputs = inputs
        self._options = options
        self._evaluator = evaluator
        self._scratch = Scratch()
        self._used: dict[Dependency, Any] = {}
        self._has_missing_read = False
        self.writes: list[FileWrite] = []
        self.certificates: dict[PKICertificate, tuple[PEMBundle, set[str]]] = {}
        """Each certificate used so far, with the names of the fields that the template has read."""

    @property
    def used(self) -> tuple[Dependency, ...]:
        """The dependencies that the template has used so far, in order of first use."""
        return tuple(self._used)

    @property
    def missing(self) -> tuple[Dependency, ...]:
        """The used dependencies that have no value yet, and the certificates whose private key is needed but lost."""
        return (
            *(dependency for dependency, value in self._used.items() if value is None),
            *self.certificates_with_lost_key,
        )

    @property
    def certificates_with_lost_key(self) -> tuple[PKICertificate, ...]:
        """The reused certificates whose `Key` or `Keystore` the template read, but which no file has."""
        certificates = self.certificates.items()
        return tuple(request for request, (bundle, fields) in certificates if bundle.lost_fields & fields)

    def bind(self) -> dict[str, Function]:
        """Return the functions of this evaluation by name."""
        return {name: MethodType(method, self) for name, method in DEPENDENCY_FUNCTIONS.items()}

    def _lookup(self, dependency: Dependency) -> Any:
        if dependency not in self._used:
            if len(self._used) >= DEPENDENCIES_MAX:
                raise FunctionError(f"the template has more than {DEPENDENCIES_MAX:,} dependencies")
            value = self._values.get(dependency)
            has_side_effect = isinstance(dependency, (SecretWrite, PKICertificate, PluginOutput))
            if value is None and has_side_effect and (self._has_missing_read or self.certificates_with_lost_key):
                return None  # defer the side effect, because its arguments may depend on a value that is still missing
            self._has_missing_read |= value is None and not has_side_effect
            if isinstance(dependency, PKICertificate) and isinstance(value, PEMBundle):
                _, accessed_fields = self.certificates[dependency] = (value, set())
                self._used[dependency] = value.build_struct(accessed_fields)
            elif isinstance(value, Secret):
                self._used[dependency] = value.build_struct()
                if not value.is_kv:  # the default template of Vault's injector prints each field with `range`
                    self._evaluator.allow_null_elements(self._used[dependency].fields["Data"])
            else:
                self._used[dependency] = value
        return self._used[dependency]

    def read_secret(self, *arguments: str) -> Any:
        """Read a path, or write to it if `key=value` arguments follow."""
        if len(arguments) > 1:
            data = _parse_pairs(arguments[1:])
            return self._lookup(SecretWrite(_parse_path(arguments[0].strip(), "write"), data))
        return self._lookup(SecretRead(*_split_query(arguments[0]))) if arguments else None

    def list_secrets(self, path: str) -> StringList:
        """List the keys below a path, sorted."""
        keys = self._lookup(SecretList(_parse_path(path.strip(), "list"))) if path else None
        return StringList(sorted(keys)) if keys else NilStringList()

    def issue_certificate(self, *arguments: str) -> Any:
        """Return the certificate that a path issues for `key=value` arguments."""
        if not arguments:
            return None
        data = _parse_pairs(arguments[1:])
        path, _ = _split_query(arguments[0])
        return self._lookup(PKICertificate(path, data, self._options.certificate_destinations))

    def read_file(self, path: str) -> str:
        """Return the contents of a local file."""
        if path and not path.strip():
            raise FunctionError('file: invalid format: ""')
        return (path and self._lookup(FileContents(path.strip(), self._options.sandbox_path))) or ""

    def run_plugin(self, program: str, *arguments: str) -> str:
        """Return the output of a program."""
        if not program:
            return ""
        return self._lookup(PluginOutput(program, tuple(filter(None, map(str.strip, arguments))))) or ""

    def resolve_address(self, *words: str) -> str:
        """Return an address of this host."""
        return self._lookup(HostAddress(" ".join(words))) or ""

    def write_file(self, path: str, user: str, group: str, mode: str, *arguments: str) -> str:
        """Request a file write. `arguments` are optional flags (`append`, `newline`), then the contents."""
        if not arguments:
            raise FunctionError("missing the content argument")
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

    @ignores_collection_size
    def get_scratch(self) -> Struct:
        """Return the scratch pad of this evaluation."""
        return self._scratch

    def execute_template(self, name: str, *data: Any) -> str | Missing:
        """Render a defined template into a string."""
        if len(data) > 1:
            raise FunctionError(f"executeTemplate: wrong number of arguments, expected 1 or 2, but got {len(data) + 1}")
        return self._evaluator.render_template(name, data[0] if data else None)


DEPENDENCY_FUNCTIONS: Final[dict[str, Function]] = {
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
    "scratch": ExternalFunctions.get_scratch,
    "executeTemplate": ExternalFunctions.execute_template,
    "sprig_env": ExternalFunctions.read_variable,
}
