"""Evaluation of the values in `initialize` requests, from the environment, files and earlier requests."""

import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from strongroom_client.common.variable_names import describe_variable
from strongroom_node import gotemplate
from strongroom_node.config.initialize.sources import ValueSource, convert_value, iter_sources
from strongroom_node.config.initialize.stanza import FIELD_TYPES, OPERATIONS, SelfInitRequest
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.names.username_functions import FunctionInputs, TemplateInvalid, bind_functions
from strongroom_storage.crypto.entropy import random_base62
from strongroom_storage.entry import VALUE_BYTES_MAX

_TEMPLATE_STEPS_MAX: Final = 100_000
"""Maximum evaluation steps of a template: enough to loop over thousands of list entries, in under a second."""

_STATIC_SOURCE_KINDS: Final = frozenset({"env", "file"})


class ValueEvaluator:
    """Computes the fields of requests.

    Errors are raised as ConfigInvalid. They give the location but omit the value, because it may be secret.
    """

    def __init__(self, environ: Mapping[str, str]) -> None:
        self._environ = environ
        self._files: dict[str, str] = {}  # each is read once, because it may be a pipe
        self._history: dict[str, dict[str, dict[str, Any]]] = {"requests": {}, "responses": {}}

    def check_inputs(self, requests: Sequence[SelfInitRequest]) -> None:
        """Read the variables and files of every request that is certain to run, and parse all templates."""
        for request in requests:
            conditions = [request.condition, request.fields.get("when", True)]
            is_condition_static = all(source.kind in _STATIC_SOURCE_KINDS for source in iter_sources(conditions))
            if is_condition_static and not self.is_enabled(request):
                continue
            for source in iter_sources([request.condition, *request.fields.values()]):
                if source.kind == "template":
                    _parse_template(source)
                elif source.kind == "cel" or (is_condition_static and source.kind in _STATIC_SOURCE_KINDS):
                    self._evaluate(source)

    def is_enabled(self, request: SelfInitRequest) -> bool:
        """Return whether `when` is true for a request and its stanza."""
        conditions = (request.condition, request.fields.get("when", True))
        return all(self._evaluate_field(request, "when", condition) for condition in conditions)

    def evaluate_fields(self, request: SelfInitRequest) -> dict[str, Any]:
        """Return the fields of a request, which later requests can then refer to."""
        fields = {name: self._evaluate_field(request, name, value) for name, value in request.fields.items()}
        if fields["operation"] not in OPERATIONS:
            raise ConfigInvalid(f"{request}: operation must be one of {', '.join(OPERATIONS)}")
        fields["path"] = fields["path"].removeprefix("/")
        # OpenBao documents the body's key as `data`, but its code uses `map`, so provide both.
        self._history["requests"].setdefault(request.stanza, {})[request.name] = {**fields, "map": fields.get("data")}
        return fields

    def predict_fields(self, request: SelfInitRequest) -> dict[str, Any] | None:
        """Return the fields of a request before any has run, or None if it is skipped or its operation is unknown.

        A value is None if it depends on an earlier request, or cannot be computed.
        """
        with suppress(ConfigInvalid):
            if not self.is_enabled(request):
                return None
        fields: dict[str, Any] = dict.fromkeys(request.fields)
        for name, value in request.fields.items():
            with suppress(ConfigInvalid):
                is_literal_map = isinstance(value, dict)
                fields[name] = self._predict(value) if is_literal_map else self._evaluate_field(request, name, value)
        return fields if fields["operation"] in OPERATIONS else None

    def _predict(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {name: self._predict(element) for name, element in value.items()}
        try:
            return self._evaluate(value)
        except ConfigInvalid:
            return None

    def record_response(self, request: SelfInitRequest, response: dict[str, Any]) -> None:
        """Store the response to a request, for later requests to refer to."""
        self._history["responses"].setdefault(request.stanza, {})[request.name] = response

    def _evaluate_field(self, request: SelfInitRequest, name: str, value: Any) -> Any:
        evaluated = self._evaluate(value)
        try:
            return convert_value(evaluated, FIELD_TYPES[name])
        except ValueError as error:
            raise ConfigInvalid(f"{request}: {name}: {error}") from None

    def _evaluate(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {name: self._evaluate(element) for name, element in value.items()}
        if isinstance(value, list):
            return [self._evaluate(element) for element in value]
        if not isinstance(value, ValueSource):
            return value
        try:
            return convert_value(self._read_source(value), value.type_name)
        except ConfigInvalid:
            raise
        except (ValueError, TemplateInvalid, RequestError) as error:
            raise ConfigInvalid(f"{value.location}: {error}") from None

    def _read_source(self, source: ValueSource) -> Any:
        parameters = source.parameters
        match source.kind:
            case "env":
                name = parameters["env_var"]
                if parameters.get("require_present") and name not in self._environ:
                    raise ValueError(f"the environment variable {describe_variable(name)} is not set")
                return self._environ.get(name, "")
            case "file":
                if parameters["path"] not in self._files:
                    self._files[parameters["path"]] = _read_file(parameters["path"])
                return self._files[parameters["path"]]
            case "template":
                data = {**self._evaluate(parameters.get("data", {})), **self._history}
                budget = gotemplate.EvaluationBudget(_TEMPLATE_STEPS_MAX, VALUE_BYTES_MAX)
                tree = _parse_template(source)
                return gotemplate.Evaluator(tree, _bind_functions(), budget, gotemplate.MissingKey.ERROR).render(data)
            case "cel":
                raise ValueError('eval_source "cel" is not available in this version; use "template"')
        return self._select_from_history(source)

    def _select_from_history(self, source: ValueSource) -> Any:
        stanza, name = source.request_key
        value = self._history[f"{source.kind}s"].get(stanza, {}).get(name)
        if value is None:
            raise ValueError(f'request "{name}" was skipped or has failed')
        for step in source.parameters.get("field_selector", ()):
            is_index = isinstance(value, list) and step in range(len(value))
            if not is_index and not (isinstance(value, dict) and step in value):
                raise ValueError(f'the {source.kind} "{name}" has no field "{step}" at this position of field_selector')
            value = value[step]
        return value


def _read_file(path: str) -> str:
    try:
        with Path(path).open("rb") as file:
            content = file.read(VALUE_BYTES_MAX + 1)
        if len(content) > VALUE_BYTES_MAX:
            raise ValueError(f"{path} is larger than {VALUE_BYTES_MAX} bytes")
        return content.decode()
    except OSError as error:
        raise ValueError(f"cannot read {path}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise ValueError(f"{path} is not UTF-8 text") from None


def _bind_functions() -> dict[str, gotemplate.Function]:
    return bind_functions(FunctionInputs(time.time(), random_base62), _TEMPLATE_STEPS_MAX)


def _parse_template(source: ValueSource) -> gotemplate.Tree:
    try:
        return gotemplate.parse(source.parameters["template"], _bind_functions())
    except gotemplate.TemplateError as error:
        raise ConfigInvalid(f"{source.location}: {error}") from None
