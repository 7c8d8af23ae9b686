"""Parses a template, and evaluates it against the cached values of its dependencies."""

import fnmatch
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from types import MethodType
from typing import Any, Final

from strongroom_node.agent.template.dependencies import Dependency, FileWrite, PKICertificate
from strongroom_node.agent.template.functions import CONTEXT_FUNCTIONS, FUNCTION_NAMES, PURE_FUNCTIONS
from strongroom_node.agent.template.functions.context import FunctionContext
from strongroom_node.agent.template.functions.external import ExternalFunctions
from strongroom_node.agent.template.inputs import DependencyValue, EvaluationInputs, TemplateOptions
from strongroom_node.agent.template.nil_guard import NIL_GUARD
from strongroom_node.agent.template.responses import PEMBundle
from strongroom_node.gotemplate import (
    BUILTINS,
    EvaluationBudget,
    Evaluator,
    FunctionError,
    MissingKey,
    Syntax,
    TemplateError,
    Tree,
    parse,
)
from strongroom_node.gotemplate.values import from_bytes, to_bytes

_DEFAULT_OPTIONS: Final = TemplateOptions()


@dataclass(frozen=True, slots=True)
class Result:
    """The outcome of one evaluation. While a dependency is missing, `output` and `writes` are empty."""

    output: bytes = field(repr=False)
    used: tuple[Dependency, ...]
    """Every dependency in order of first use, including the missing ones."""
    missing: tuple[Dependency, ...]
    writes: tuple[FileWrite, ...]
    certificates: tuple[PEMBundle, ...] = ()
    """The values of `pkiCert`, each with its private key only if the template reads it."""
    certificates_with_lost_key: tuple[PKICertificate, ...] = ()
    """The reused certificates whose private key is needed by the template but is not in any file.

    They are also listed in `missing`, and the caller must reissue them.
    """
    key_only_certificates: tuple[PKICertificate, ...] = ()
    """The certificates of which the template reads the private key, but not the certificate itself."""


class Template:
    """A parsed template."""

    def __init__(self, tree: Tree, options: TemplateOptions) -> None:
        self._tree = tree
        self.options = options

    def evaluate(self, values: Mapping[Dependency, DependencyValue], inputs: EvaluationInputs) -> Result:
        """Evaluate the template. Raises TemplateError.

        Errors are suppressed while a dependency is missing, because its value is nil until then, which can cause an
        error that the real value would not.
        """
        budget = EvaluationBudget()
        functions = dict(PURE_FUNCTIONS)
        missing_key = MissingKey.ERROR if self.options.error_on_missing_key else MissingKey.ZERO
        nil_guard = None if self.options.error_on_missing_key is False else NIL_GUARD
        evaluator = Evaluator(self._tree, functions, budget, missing_key, nil_guard)
        external = ExternalFunctions(values, inputs, self.options, evaluator)
        context = FunctionContext(inputs, budget)
        functions.update({name: MethodType(function, context) for name, function in CONTEXT_FUNCTIONS.items()})
        functions.update(external.bind())
        functions.update(
            {name: _deny for pattern in self.options.function_denylist for name in match_functions(pattern)}
        )
        output = ""
        try:
            output = evaluator.render()
        except TemplateError as error:
            if not external.missing:
                error.dependencies = external.used
                raise
        if external.missing:
            return Result(
                b"", external.used, external.missing, (), certificates_with_lost_key=external.certificates_with_lost_key
            )
        return Result(
            to_bytes(output),
            external.used,
            (),
            tuple(external.writes),
            certificates=tuple(
                bundle if "Key" in accessed_fields else replace(bundle, private_key="")
                for bundle, accessed_fields in external.certificates.values()
            ),
            key_only_certificates=tuple(
                request
                for request, (_, accessed_fields) in external.certificates.items()
                if accessed_fields & {"Cert", "Key", "Keystore"} == {"Key"}
            ),
        )

    def list_certificate_fields(self) -> set[str]:
        """Return which of the fields `Cert` and `Key` occur in the source, or none if it does not call `pkiCert`.

        `Keystore` counts as both.
        """
        source = self._tree.source
        names = set(re.findall(r"\.(Cert|Key|Keystore)\b", source)) if "pkiCert" in source else set()
        return {"Cert", "Key"} if "Keystore" in names else names

    def with_shared_certificates(self, destinations: tuple[str, ...]) -> Template:
        """Return a copy that gets the same certificates as the templates of these destinations."""
        return Template(self._tree, replace(self.options, certificate_destinations=destinations))


def match_functions(pattern: str) -> list[str]:
    """Return the functions that an entry of `function_denylist` disables. It may have wildcards, as in `sprig_*`."""
    return [name for name in fnmatch.filter(FUNCTION_NAMES, pattern) if name not in BUILTINS]


def _deny(*_arguments: Any) -> str:
    raise FunctionError("function is disabled")


def parse_template(source: str | bytes, options: TemplateOptions = _DEFAULT_OPTIONS) -> Template:
    """Parse a template. Bytes that are not UTF-8 reach the output unchanged. Raises TemplateError."""
    text = from_bytes(source) if isinstance(source, bytes) else source
    syntax = Syntax(options.left_delimiter or "{{", options.right_delimiter or "}}")
    return Template(parse(text, FUNCTION_NAMES, options.name, syntax), options)
