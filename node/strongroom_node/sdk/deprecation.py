"""Keep the module paths, names, keywords and attributes of earlier releases working, with a deprecation warning.

The warning names the replacement (the *successor*). The old names are resolved at run time only, so mypy rejects
built-in code that uses one. See docs/design/structure.md#the-plugin-api.
"""

import functools
import inspect
import sys
import warnings
from collections.abc import Callable
from enum import Enum, EnumType
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from operator import attrgetter
from types import ModuleType
from typing import Any, Final, TypeVar, cast

F = TypeVar("F", bound=Callable[..., Any])
C = TypeVar("C", bound=type[Any])

_PREFIX: Final = "strongroom_node.sdk."

MOVED_MODULES: Final = {
    "aws": "strongroom_node.sdk.cloud.aws.client",
    "aws_partitions": "strongroom_node.sdk.cloud.aws.partitions",
    "aws_rotation": "strongroom_node.sdk.cloud.aws.rotation",
    "aws_signature": "strongroom_client.common.aws_signature",
    "backoff": "strongroom_client.common.backoff",
    "certificates": "strongroom_node.sdk.crypto.certificates",
    "cidr": "strongroom_node.sdk.parsing.cidr",
    "cloud.azure_mount": "strongroom_node.sdk.cloud.azure.mount",
    "cloud.azure_passwords": "strongroom_node.sdk.cloud.azure.passwords",
    "cloud.azure_rotation": "strongroom_node.sdk.cloud.azure.rotation",
    "cloud.crc32c": "strongroom_node.sdk.cloud.gcp.crc32c",
    "cloud.gcp_iam": "strongroom_node.sdk.cloud.gcp.iam",
    "cloud.gcp_mount": "strongroom_node.sdk.cloud.gcp.mount",
    "durations": "strongroom_node.sdk.parsing.durations",
    "encoding": "strongroom_node.sdk.parsing.encoding",
    "entry_points": "strongroom_node.sdk.internal.entry_points",
    "envelope": "strongroom_node.sdk.internal.envelope",
    "globs": "strongroom_node.sdk.parsing.globs",
    "help": "strongroom_node.sdk.internal.help",
    "keys": "strongroom_node.sdk.crypto.keys",
    "loading": "strongroom_node.sdk.concurrency.loading",
    "marks": "strongroom_node.sdk.parsing.byte_count",
    "names.spelling": "strongroom_node.sdk.names.canonical",
    "naming": "strongroom_node.sdk.internal.named_paths",
    "pacing": "strongroom_node.sdk.concurrency.pacing",
    "pem_files": "strongroom_client.common.pem_files",
    "proxies": "strongroom_client.common.proxies",
    "qr": "strongroom_node.sdk.crypto.qr",
    "redirects": "strongroom_node.sdk.web.redirects",
    "root_rotation": "strongroom_node.sdk.rotation.root",
    "root_schedule": "strongroom_node.sdk.rotation.root_schedule",
    "rotation_schedule": "strongroom_node.sdk.rotation.password_schedule",
    "running": "strongroom_node.sdk.concurrency.background",
    "schedules": "strongroom_node.sdk.rotation.cron",
    "sizes": "strongroom_node.sdk.parsing.sizes",
    "spelling": "strongroom_node.sdk.names.canonical",
    "timestamps": "strongroom_node.sdk.parsing.timestamps",
    "tools": "strongroom_node.sdk.crypto.tools",
    "totp": "strongroom_node.sdk.crypto.totp",
    "username_functions": "strongroom_node.sdk.names.username_functions",
    "usernames": "strongroom_node.sdk.names.usernames",
    "web_answer": "strongroom_node.sdk.web.response",
    "web_client": "strongroom_node.sdk.web.transport",
}
"""Maps the old path of each moved module, relative to `sdk`, to its current import path."""

_RENAMED_IN_CLIENT: Final = {
    "aws_signature": {"signed": "sign_request"},
    "pem_files": {"fault_in": "diagnose_pem", "fault_of": "diagnose_pem_file"},
    "proxies": {"proxy_for": "select_proxy"},
}
"""The old function names in each module that moved to the client package, which cannot call `keep_released_names`."""

_KEYWORDS_RENAMED_IN_CLIENT: Final = {
    "sign_request": {"more": "extra_headers"},
    "diagnose_pem": {"wanted": "pem_type"},
    "diagnose_pem_file": {"wanted": "pem_type"},
}
"""The old keywords of the functions in `_RENAMED_IN_CLIENT`, by current function name."""


def keep_released_names(module_name: str, /, **successors: str) -> None:
    """Add deprecated aliases to a module. Each keyword is an old name, and its value is the current name."""
    module = sys.modules[module_name]

    def resolve(name: str) -> tuple[object, str]:
        return attrgetter(successors[name])(module), f"{module_name}.{successors[name]}"

    _install_module_getattr(module, resolve)


def keep_released_module(module_name: str, successor_name: str) -> None:
    """Re-export the current and old names of a moved module under its old import path."""
    new_names = _RENAMED_IN_CLIENT.get(module_name.removeprefix(_PREFIX), {})

    def resolve(name: str) -> tuple[object, str]:
        successor = import_module(successor_name)
        name = new_names.get(name, name)
        if name in vars(successor):
            value = vars(successor)[name]
            if keywords := _KEYWORDS_RENAMED_IN_CLIENT.get(name):
                value = renamed_parameters(**keywords)(value)
            return value, f"{successor_name}.{name}"
        return _resolvers[successor_name](name)

    _install_module_getattr(sys.modules[module_name], resolve)


def renamed_parameters(**successors: str) -> Callable[[F], F]:
    """Keep the old keywords of a function. Each keyword is an old name, and its value is the current name.

    The old name wins if a call has both, because `dataclasses.replace` passes every field under its current name.
    """

    def decorate(function: F) -> F:
        owner = function.__qualname__.removesuffix(".__init__")

        @functools.wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            for name in successors.keys() & kwargs.keys():
                _warn(f"the keyword {name} of {owner}", successors[name])
                kwargs[successors[name]] = kwargs.pop(name)
            return function(*args, **kwargs)

        signature = inspect.signature(function)
        aliases = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=None) for name in successors]
        parameters = sorted([*signature.parameters.values(), *aliases], key=lambda parameter: parameter.kind)
        vars(call)["__signature__"] = signature.replace(parameters=parameters)
        return cast(F, call)

    return decorate


def renamed_fields(**successors: str) -> Callable[[C], C]:
    """Keep the old names of a class's fields, as keywords of its constructor and as read-only attributes.

    Do not use it for a class that plugins extend: the constructor of a dataclass subclass would reject the old keyword.
    """

    def decorate(cls: C) -> C:
        cls.__init__ = renamed_parameters(**successors)(cls.__init__)
        return renamed_members(**successors)(cls)

    return decorate


def renamed_members(**successors: str) -> Callable[[C], C]:
    """Keep the old names of a class's methods and attributes, for reading and calling.

    Do not rename a method that plugins override: nothing would call it under its old name. Do not rename a field of a
    `msgspec.Struct`: its constructor and `msgspec.structs.replace` would reject the old keyword.
    """

    def decorate(cls: C) -> C:
        for name, successor in successors.items():
            method = vars(cls).get(successor)
            alias = f"{cls.__name__}.{name}"
            if inspect.isfunction(method):
                setattr(cls, name, _create_method_alias(alias, method))
            else:
                setattr(cls, name, _create_attribute_alias(alias, successor))
        return cls

    return decorate


def renamed_method(name: str, successor: str, /, **keyword_successors: str) -> Callable[[C], C]:
    """Keep the old name of a method together with its old keywords.

    Unlike `renamed_parameters`, this does not wrap the successor, so it suits a method that every request calls.
    """
    old_keywords = {current: old for old, current in keyword_successors.items()}

    def decorate(cls: C) -> C:
        method = vars(cls)[successor]

        @functools.wraps(method)
        def call_successor(instance: object, /, *args: Any, **kwargs: Any) -> Any:
            _warn(f"{cls.__name__}.{name}", successor)
            current_kwargs = {keyword_successors.get(keyword, keyword): value for keyword, value in kwargs.items()}
            return getattr(instance, successor)(*args, **current_kwargs)

        signature = inspect.signature(method)
        parameters = [
            parameter.replace(name=old_keywords.get(keyword, keyword))
            for keyword, parameter in signature.parameters.items()
        ]
        vars(call_successor)["__signature__"] = signature.replace(parameters=parameters)
        setattr(cls, name, call_successor)
        return cls

    return decorate


def renamed_enum_members(**successors: str) -> Callable[[C], C]:
    """Keep the old names of an enum's members. The enum's metaclass must be `AliasedEnumType`."""

    def decorate(cls: C) -> C:
        for name, successor in successors.items():
            setattr(cls, name, _EnumMemberAlias(f"{cls.__name__}.{name}", cls[successor]))
        return cls

    return decorate


class AliasedEnumType(EnumType):
    """The metaclass of an enum with renamed members. It keeps their old names in `dir` and in lookups by name."""

    def __dir__(cls) -> list[str]:
        """List the members under their current and their old names."""
        aliases = (name for name, value in vars(cls).items() if isinstance(value, _EnumMemberAlias))
        return sorted({*super().__dir__(), *aliases})

    def __getitem__(cls, name: str) -> Any:
        """Return the member with a current or an old name. Raises KeyError."""
        alias = vars(cls).get(name)
        if isinstance(alias, _EnumMemberAlias):
            _warn(alias.name, alias.member.name)
            return alias.member
        return cls.__members__[name]


class _EnumMemberAlias:
    """A descriptor for the old name of a member. Unlike an alias in the enum's body, it can warn."""

    def __init__(self, name: str, member: Enum) -> None:
        self.name = name
        self.member = member

    def __get__(self, _instance: object, _owner: type | None = None) -> Enum:
        _warn(self.name, self.member.name)
        return self.member


def _create_method_alias(name: str, successor: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(successor)
    def call_successor(instance: object, /, *args: Any, **kwargs: Any) -> Any:
        _warn(name, successor.__name__)
        return getattr(instance, successor.__name__)(*args, **kwargs)

    return call_successor


def _create_attribute_alias(name: str, successor: str) -> property:
    def get_successor(instance: object) -> object:
        _warn(name, successor)
        return getattr(instance, successor)

    return property(get_successor)


def _warn(name: str, successor: str) -> None:
    """Warn at the line that used the old name, which is two frames up."""
    warnings.warn(f"{name} is deprecated: use {successor}", DeprecationWarning, stacklevel=3)


_Resolver = Callable[[str], tuple[object, str]]
"""Returns the object that an old name stands for, and its current dotted name. Raises KeyError for other names."""

_resolvers: Final[dict[str, _Resolver]] = {}


def _install_module_getattr(module: ModuleType, resolve: _Resolver) -> None:
    def get_released_name(name: str) -> object:
        # `from package import module` looks for an attribute before it imports the submodule. Skip submodule names,
        # because resolving one would import the successor module, which could cause a circular import.
        if name.startswith("_") or _is_submodule(module, name):
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
        try:
            value, successor = resolve(name)
        except KeyError:
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}") from None
        _warn(f"{module.__name__}.{name}", successor)
        return value

    _resolvers[module.__name__] = resolve
    vars(module)["__getattr__"] = get_released_name


def _is_submodule(module: ModuleType, name: str) -> bool:
    directories = vars(module).get("__path__")
    return directories is not None and PathFinder.find_spec(f"{module.__name__}.{name}", directories) is not None


class _MovedModuleFinder:
    """The finder and loader of `MOVED_MODULES`. Python tries it only after it has found no file for a module."""

    def find_spec(self, name: str, _path: object = None, _target: object = None, /) -> ModuleSpec | None:
        if name.startswith(_PREFIX) and name.removeprefix(_PREFIX) in MOVED_MODULES:
            return ModuleSpec(name, self)  # type: ignore[arg-type]  # importing `importlib.abc.Loader` slows startup
        return None

    def create_module(self, _spec: ModuleSpec) -> None:
        """Select the default module type."""

    def exec_module(self, module: ModuleType) -> None:
        successor_name = MOVED_MODULES[module.__name__.removeprefix(_PREFIX)]
        keep_released_module(module.__name__, successor_name)
        # `from module import *` reads this list.
        vars(module)["__all__"] = [name for name in vars(import_module(successor_name)) if not name.startswith("_")]


def install_finder() -> None:
    """Make the paths in `MOVED_MODULES` importable."""
    sys.meta_path.append(_MovedModuleFinder())
