"""Evaluates a syntax tree, with Go's semantics and error messages."""

from collections.abc import Iterable, Mapping, Sequence
from enum import Enum, auto
from itertools import chain, repeat
from typing import Any, Final, NamedTuple

from strongroom_node.gotemplate.errors import REDACTED, FunctionError, MissingValueError, TemplateError
from strongroom_node.gotemplate.formatting import format_printable
from strongroom_node.gotemplate.limits import (
    BYTES_PER_STEP,
    COPIED_BYTES_PER_STEP,
    DEPTH_MAX,
    EvaluationBudget,
    check_size,
)
from strongroom_node.gotemplate.literals import quote
from strongroom_node.gotemplate.nil_guard import NilGuard, add_marks, remove_marks
from strongroom_node.gotemplate.nodes import (
    Action,
    Block,
    Body,
    Command,
    Identifier,
    Literal,
    Node,
    Operand,
    Pipeline,
    Selector,
    TemplateCall,
    Text,
    Tree,
)
from strongroom_node.gotemplate.signatures import ANY, Function, convert_argument, convert_literal, read_signature
from strongroom_node.gotemplate.values import (
    Channel,
    IntList,
    Missing,
    NilPointer,
    StringList,
    StringMap,
    Struct,
    find_method,
    from_bytes,
    get_go_value,
    get_type_name,
    is_integer,
    sort_items,
    to_bytes,
)


class MissingKey(Enum):
    """Go's option `missingkey`: the result of `.name` if a map has no such key."""

    ZERO = auto()
    """The zero value of the map's elements. Nil prints as `<no value>`, and accessing a field of nil is an error."""
    ERROR = auto()


class _Interface(NamedTuple):
    """An element of a collection of `interface {}`. Go's errors name that type, and field access fails if it is nil."""

    value: Any


class _Call(NamedTuple):
    """The arguments of a command: its other operands, and the previous stage's result if there is one."""

    operands: Sequence[Operand] = ()
    piped: tuple[Any, ...] = ()


_NO_ARGUMENTS: Final = _Call()


def _unwrap(value: Any) -> Any:
    return value.value if type(value) is _Interface else value


def _wrap_element(collection: object, element: Any) -> Any:
    return element if isinstance(collection, (StringList, StringMap, IntList)) else _Interface(element)


def _check_argument_count(name: str, call: _Call, fixed_count: int, *, is_variadic: bool) -> None:
    count = len(call.operands) + len(call.piped)
    if is_variadic and count < fixed_count:
        raise FunctionError(f"wrong number of args for {name}: want at least {fixed_count} got {len(call.operands)}")
    if not is_variadic and count != fixed_count:
        raise FunctionError(f"wrong number of args for {name}: want {fixed_count} got {count}")


def _mark_missing_index(guard: NilGuard, index: Function, arguments: list[Any], call: _Call) -> Missing | None:
    """Return the nil result of `index`, which is marked if a map lacks the key, as for `.key`."""
    collection = index(*arguments[:-1])
    if not isinstance(collection, dict) or get_go_value(arguments[-1]) in collection:
        return None
    is_literal = not call.piped and isinstance(call.operands[-1], Literal)
    return Missing(guard.explain_missing_key(str(call.operands[-1]) if is_literal else REDACTED, collection))


class Evaluator:
    """One evaluation of a tree. `and` and `or` short-circuit, so they are implemented here."""

    def __init__(
        self,
        tree: Tree,
        functions: Mapping[str, Function],
        budget: EvaluationBudget,
        missing_key: MissingKey = MissingKey.ZERO,
        nil_guard: NilGuard | None = None,
    ) -> None:
        self._tree = tree
        self._functions = functions
        self._budget = budget
        self._missing_key = missing_key
        self._output = bytearray()
        self._scopes: list[dict[str, Any]] = []
        self._depth = 0
        self._nil_guard = nil_guard
        self._nil_error: TemplateError | None = None
        self._nullable_maps: dict[int, object] = {}
        """The maps of `allow_null_elements` by their `id`, which stays unique while they are referenced."""
        # The location for error messages. These attributes must survive a failure, so no `finally` restores them.
        self._template_name = ""
        self._node: Node = Text(0, "")
        self._pipeline: Pipeline | None = None

    def render(self, data: object = None) -> str:
        """Evaluate the main template with this value as the dot. Raises TemplateError."""
        try:
            output = self.render_template("", data)
        except FunctionError as error:
            failure: TemplateError | None = self._locate(error, TemplateError)
        else:
            failure = self._nil_error
        if failure is not None:
            raise failure
        return str(output)

    def allow_null_elements(self, mapping: object) -> None:
        """Exempt the nulls that `range` yields for this map from the nil guard."""
        self._nullable_maps[id(mapping)] = mapping

    def _locate(self, error: FunctionError, error_type: type[TemplateError]) -> TemplateError:
        commands = self._pipeline.commands if self._pipeline else ()
        literals = [node.value for command in commands for node in command.operands if isinstance(node, Literal)]
        message = f"executing {quote(self._template_name)} at <{self._node}>: {error.format_message(literals)}"
        return error_type(message, self._tree.name, self._tree.source, self._node.offset)

    def render_template(self, name: str, data: object) -> str | Missing:
        """Evaluate a defined template into a string. Functions may call this during `render`; raises FunctionError."""
        if name not in self._tree.templates:
            raise FunctionError('template: no template "{}" associated with template ""', name)
        outer_output, self._output = self._output, bytearray()
        self._run_template(name, data)
        output, self._output = self._output, outer_output
        text = from_bytes(bytes(output))
        # The text may have a `<no value>`, which must not become the argument of a request.
        return text if self._nil_error is None else Missing(self._nil_error.message, text)

    def _visit(self, node: Node) -> None:
        self._node = node
        self._budget.spend(1)

    def _descend(self) -> None:
        self._depth += 1
        if self._depth > DEPTH_MAX + 1:  # the main template is the first level
            raise FunctionError(f"exceeded maximum template depth ({DEPTH_MAX})")

    def _write(self, text: str) -> None:
        self._budget.spend(len(text) // BYTES_PER_STEP)  # nested calls of `render_template` each hold an output
        self._output += to_bytes(text)
        if len(self._output) > self._budget.output_bytes_max:
            raise FunctionError(f"the output is larger than {self._budget.output_bytes_max >> 20} MiB")

    def _run_template(self, name: str, dot: Any) -> None:
        self._descend()
        outer_name, outer_scopes = self._template_name, self._scopes
        self._template_name, self._scopes = name, [{"$": dot}]
        self._run_body(self._tree.templates[name], dot)
        self._template_name, self._scopes = outer_name, outer_scopes
        self._depth -= 1

    def _run_body(self, body: Body, dot: Any) -> str:
        """Run statements. Return "break" or "continue" if one of those ended the body, otherwise ""."""
        for node in body:
            self._visit(node)
            if isinstance(node, Text):
                self._write(node.text)
            elif isinstance(node, Action):
                self._run_action(node, dot)
            elif isinstance(node, Block):
                if jump := self._run_block(node, dot):
                    return jump
            elif isinstance(node, TemplateCall):
                if node.name not in self._tree.templates:
                    raise FunctionError(f"template {quote(node.name)} not defined")
                self._run_template(node.name, node.pipeline and self._evaluate_pipeline(node.pipeline, dot))
            else:
                return node.keyword
        return ""

    def _run_action(self, action: Action, dot: Any) -> None:
        value = self._evaluate_pipeline(action.pipeline, dot)
        if action.pipeline.variables:
            return
        self._node = action
        if not isinstance(value, str):
            self._budget.spend_for_size(value)
            if self._nil_guard is not None and (mark := self._nil_guard.find_mark([value])) is not None:
                self._reject(mark, action)
                value = remove_marks(value)
        if isinstance(value, Channel):
            raise FunctionError(f"can't print {action} of type {value.go_type}")
        self._write(format_printable(value))

    def _reject(self, mark: Missing, node: Node) -> None:
        """Fail the template at its end.

        The mark may stem from a secret that the caller has yet to fetch, and the rest of the template names the others.
        """
        if mark.reason and self._nil_error is None:
            self._node = node
            self._nil_error = self._locate(FunctionError(mark.reason), MissingValueError)

    def _run_block(self, block: Block, dot: Any) -> str:
        self._scopes.append({})
        value = self._evaluate_pipeline(block.pipeline, dot)
        self._descend()
        if block.keyword == "range":
            jump = self._run_range(block, get_go_value(value), dot)
        elif value:
            jump = self._run_body(block.body, value if block.keyword == "with" else dot)
        else:
            jump = self._run_body(block.else_body, dot)
        self._depth -= 1
        self._scopes.pop()
        return jump

    def _run_range(self, block: Block, collection: Any, dot: Any) -> str:
        names = block.pipeline.variables
        is_empty = True
        for key, element in self._iterate(collection, block.pipeline):
            is_empty = False
            self._visit(block)
            for name, value in zip(names, (key, element)[-len(names) :], strict=False):
                self._find_scope(name)[name] = value
            self._scopes.append({})
            jump = self._run_body(block.body, element)
            self._scopes.pop()
            if jump == "break":
                break
        jump = self._run_body(block.else_body, dot) if is_empty else ""
        return "" if jump == "break" else jump  # as in Go, a `break` after `else` ends only this range

    def _iterate(self, collection: Any, pipeline: Pipeline) -> Iterable[tuple[Any, Any]]:
        if isinstance(collection, dict):
            self._budget.spend(len(collection))
            if self._nil_guard is not None and id(collection) in self._nullable_maps:
                collection = {key: Missing("") if value is None else value for key, value in collection.items()}
            return ((key, _wrap_element(collection, element)) for key, element in sort_items(collection))
        if isinstance(collection, list):
            return enumerate(_wrap_element(collection, element) for element in collection)
        if isinstance(collection, Channel):
            return enumerate(collection.values)
        if collection is None:
            return ()
        self._pipeline = pipeline
        if not is_integer(collection):
            raise FunctionError("range can't iterate over {}", collection)
        if len(pipeline.variables) > 1:
            raise FunctionError("can't use {} to iterate over more than one variable", collection)
        return enumerate(map(type(collection), range(collection)))

    def _find_scope(self, name: str) -> dict[str, Any]:
        for scope in self._scopes[::-1]:
            if name in scope:
                return scope
        raise FunctionError(f"undefined variable: {name}")

    def _evaluate_pipeline(self, pipeline: Pipeline, dot: Any) -> Any:
        outer_pipeline, self._pipeline = self._pipeline, pipeline
        self._node = pipeline
        piped: tuple[Any, ...] = ()
        for command in pipeline.commands:
            call = _Call(command.operands[1:], piped)
            piped = (_unwrap(self._evaluate_operand(command.operands[0], dot, call, command)),)
        for name in pipeline.variables:
            (self._find_scope(name) if pipeline.is_assignment else self._scopes[-1])[name] = piped[0]
        self._pipeline = outer_pipeline
        return piped[0]

    def _evaluate_operand(self, node: Operand, dot: Any, call: _Call, command: Command | None = None) -> Any:
        if isinstance(node, Pipeline):
            self._reject_arguments(node, call)
            self._descend()
            value = self._evaluate_pipeline(node, dot)
            self._depth -= 1
            return value
        self._visit(node)
        if isinstance(node, Selector):
            return self._evaluate_selector(node, dot, call)
        if isinstance(node, Identifier):
            return self._call_function(self._functions[node.name], node.name, command or node, dot, call)
        self._reject_arguments(node, call)
        if node.value is None:
            raise FunctionError("nil is not a command")
        return convert_literal(node, ANY)

    @staticmethod
    def _reject_arguments(node: Operand, call: _Call) -> None:
        if call.operands or call.piped:
            raise FunctionError(f"can't give argument to non-function {node}")

    def _evaluate_selector(self, node: Selector, dot: Any, call: _Call) -> Any:
        if isinstance(node.base, str):
            value = self._find_scope(node.base)[node.base] if node.base else dot
        else:
            value = self._evaluate_operand(node.base, dot, _NO_ARGUMENTS)
        if not node.names:
            self._reject_arguments(node, call)
            return value
        self._budget.spend(len(node.names) - 1)
        for name in node.names[:-1]:
            value = self._select(value, name, node, dot, _NO_ARGUMENTS)
        return self._select(value, node.names[-1], node, dot, call)

    def _select(self, receiver: Any, name: str, node: Selector, dot: Any, call: _Call) -> Any:
        """Return a field or a map's element, or call a method."""
        if receiver is None:
            if self._missing_key is MissingKey.ERROR:
                raise FunctionError(f"nil data; no entry for key {quote(name)}")
            return None
        value, has_arguments = _unwrap(receiver), bool(call.operands or call.piped)
        if type(value) is Missing:
            go_receiver = value.value if value is receiver else _Interface(value.value)
            return add_marks(self._select(go_receiver, name, node, dot, call), value)
        if isinstance(value, dict):
            if has_arguments:
                raise FunctionError(f"{name} is not a method but has arguments")
            return self._select_element(value, name)
        if method := find_method(value, name):
            return self._call_function(method, name, node, dot, call)
        if isinstance(value, Struct) and name in value.fields and name[0].isupper():
            if has_arguments:
                raise FunctionError(f"{name} has arguments but cannot be invoked as function")
            return value.fields[name]
        go_type = get_type_name(value) if value is receiver else ANY
        if value is None or isinstance(value, NilPointer):
            raise FunctionError(f"nil pointer evaluating {go_type}.{name}")
        raise FunctionError(f"can't evaluate field {name} in type {go_type}")

    def _select_element(self, mapping: dict[str, Any], name: str) -> Any:
        if name not in mapping:
            if self._missing_key is MissingKey.ERROR:
                raise FunctionError(f"map has no entry for key {quote(name)}")
            if self._nil_guard is not None and not isinstance(mapping, StringMap):
                return _Interface(Missing(self._nil_guard.explain_missing_key(quote(name), mapping)))
        return _wrap_element(mapping, mapping.get(name, "" if isinstance(mapping, StringMap) else None))

    def _evaluate_argument(self, node: Operand, go_type: str, dot: Any) -> Any:
        self._visit(node)
        if isinstance(node, Literal):
            return convert_literal(node, go_type)
        value = self._evaluate_operand(node, dot, _NO_ARGUMENTS)
        if type(value) is _Interface and get_go_value(value.value) is None and go_type != ANY:
            raise FunctionError(f"wrong type for value; expected {go_type}; got {ANY}")
        return _unwrap(value)

    def _call_function(self, function: Function, name: str, node: Node, dot: Any, call: _Call) -> Any:
        fixed_types, variadic_type, is_collection_size_ignored = read_signature(function)
        _check_argument_count(name, call, len(fixed_types), is_variadic=bool(variadic_type))
        go_types = chain(fixed_types, repeat(variadic_type))
        values, arguments = [], []
        for operand, go_type in zip(call.operands, go_types, strict=False):
            values.append(self._evaluate_argument(operand, go_type, dot))
            arguments.append(convert_argument(values[-1], go_type))
            if name in {"and", "or"} and bool(arguments[-1]) == (name == "or"):
                return arguments[-1]
        if call.piped:
            values.append(call.piped[0])
            arguments.append(convert_argument(call.piped[0], next(go_types)))
        last_argument = self._node
        try:
            self._charge_arguments(arguments, is_collection_size_ignored=is_collection_size_ignored)
            guard = self._nil_guard
            mark = None if guard is None else guard.find_argument_mark(name, values, arguments)
            if guard is not None and mark is not None and mark.reason and name in guard.external_functions:
                self._reject(mark, node)
                return Missing(mark.reason)
            result = function(*(arguments if mark is None else remove_marks(arguments)))
            if not is_collection_size_ignored:
                self._charge_result(result)
        except FunctionError as error:
            if self._node is last_argument:  # otherwise it failed inside a template that the function rendered
                self._node = node
                error.args = (f"error calling {name}: {error}",)
            raise
        if guard is None:
            return result
        if result is None and name == "index":
            return _mark_missing_index(guard, function, arguments, call)
        return result if mark is None else guard.mark_result(result, mark)

    def _charge_arguments(self, arguments: list[Any], *, is_collection_size_ignored: bool) -> None:
        """Charge the budget for a function's arguments. This also limits their nesting depth."""
        if is_collection_size_ignored:
            texts = (text for text in map(get_go_value, arguments) if isinstance(text, str))
            self._budget.spend(sum(map(len, texts)) // COPIED_BYTES_PER_STEP)
        else:
            self._budget.spend_for_size(arguments)

    def _charge_result(self, result: Any) -> None:
        if isinstance(result, str):
            check_size(len(result))
            self._budget.spend(len(result) // BYTES_PER_STEP)
        elif isinstance(result, (list, dict)):
            self._budget.spend_for_size(result)
