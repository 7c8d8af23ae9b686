"""A recursive descent parser for templates, with Go's error messages."""

import json
from collections.abc import Container, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from strongroom_node.gotemplate.errors import TemplateError
from strongroom_node.gotemplate.lexer import Kind, Syntax, Token, tokenize
from strongroom_node.gotemplate.limits import DEPTH_MAX, TEMPLATE_BYTES_MAX
from strongroom_node.gotemplate.literals import parse_character, parse_number, quote, unquote
from strongroom_node.gotemplate.nodes import (
    Action,
    Block,
    Body,
    Command,
    Identifier,
    Jump,
    Literal,
    Operand,
    Pipeline,
    Selector,
    Statement,
    TemplateCall,
    Text,
    Tree,
)
from strongroom_node.gotemplate.values import to_bytes

_GO_SYNTAX: Final = Syntax()
_CONSTANTS: Final = {"true": True, "false": False, "nil": None}
_OPERAND_KINDS: Final = frozenset(
    {Kind.IDENTIFIER, Kind.FIELD, Kind.VARIABLE, Kind.STRING, Kind.CHARACTER, Kind.NUMBER}
)


def parse(source: str, functions: Container[str], name: str = "", syntax: Syntax = _GO_SYNTAX) -> Tree:
    """Parse a template that may call these functions. Raises TemplateError, which carries the name."""
    try:
        is_too_large = len(source) > TEMPLATE_BYTES_MAX or len(to_bytes(source)) > TEMPLATE_BYTES_MAX
    except UnicodeEncodeError as error:
        raise TemplateError("the template is not valid Unicode", name, source, error.start) from None
    if is_too_large:
        raise TemplateError(f"the template is larger than {TEMPLATE_BYTES_MAX >> 20} MiB", name)
    return _Parser(source, functions, name, syntax).parse_tree()


def _is_blank(body: Body) -> bool:
    return all(isinstance(node, Text) and node.text.isspace() for node in body)


def _is_else_or_end(node: Statement) -> bool:
    return isinstance(node, Jump) and node.keyword in {"else", "end"}


def _is_constant(operand: Operand) -> bool:
    return isinstance(operand, Literal) or (isinstance(operand, Selector) and operand.base == "" and not operand.names)


class _Parser:
    """Parses one source. It looks two tokens ahead, to distinguish `$x := 1` from `$x`."""

    def __init__(self, source: str, functions: Container[str], name: str, syntax: Syntax) -> None:
        self._source = source
        self._functions = functions
        self._name = name
        self._is_lenient = syntax.is_lenient
        self._tokens = tokenize(source, syntax)
        self._token = next(self._tokens)
        self._lookahead = next(self._tokens, self._token)
        self._templates: dict[str, Body] = {}
        self._variables = {"$"}
        self._declaration_stack: list[str] = []
        self._is_in_range = False
        self._depth = 0
        self._action_offset = 0

    def parse_tree(self) -> Tree:
        body = []
        while self._token.kind is not Kind.EOF:
            if self._token.kind is Kind.OPEN and self._lookahead[:2] == (Kind.KEYWORD, "define"):
                self._action_offset = self._advance().offset
                self._advance()
                name = self._parse_name("define clause")
                self._expect_close("define clause")
                self._parse_definition(name, "define clause")
            elif _is_else_or_end(node := self._parse_statement()):
                raise self._build_error(f"unexpected {node}", node.offset)
            else:
                body.append(node)
        self._define("", tuple(body), self._token.offset)
        return Tree(self._name, self._source, self._templates)

    def _advance(self) -> Token:
        token, self._token = self._token, self._lookahead
        self._lookahead = next(self._tokens, self._token)
        return token

    def _is_at(self, *texts: str) -> bool:
        return self._token.text in texts and self._token.kind in {Kind.PUNCTUATION, Kind.KEYWORD}

    def _expect_close(self, context: str) -> Token:
        if self._token.kind is not Kind.CLOSE:
            raise self._build_unexpected_token_error(context)
        return self._advance()

    def _build_error(self, message: str, offset: int) -> TemplateError:
        return TemplateError(message, self._name, self._source, offset)

    def _build_unexpected_token_error(self, context: str) -> TemplateError:
        token = self._token
        if token.kind is not Kind.ERROR:
            return self._build_error(f"unexpected {token} in {context}", token.offset)
        message = token.text
        if context != "input" and "\n" in self._source[self._action_offset : token.offset]:
            line = self._source.count("\n", 0, self._action_offset) + 1
            message += f"{'' if message.endswith(' action') else ' in action'} started at {self._name}:{line}"
        return self._build_error(message, token.offset)

    @contextmanager
    def _nest(self) -> Iterator[None]:
        self._depth += 1
        if self._depth > DEPTH_MAX:
            raise self._build_error(f"the template is nested more than {DEPTH_MAX} levels deep", self._token.offset)
        yield
        self._depth -= 1

    def _define(self, name: str, body: Body, offset: int) -> None:
        if _is_blank(self._templates.get(name, ())):
            self._templates[name] = body
        elif not _is_blank(body):
            raise self._build_error(f"template: multiple definition of template {quote(name)}", offset)

    def _parse_definition(self, name: str, context: str) -> None:
        """Parse the body of a `define` or `block`, in which outer variables and an outer `range` are out of scope."""
        outer_state = self._variables, self._declaration_stack, self._is_in_range
        self._variables, self._declaration_stack, self._is_in_range = {"$"}, [], False
        with self._nest():
            body, closing = self._parse_body()
        if closing.keyword != "end":
            raise self._build_error(f"unexpected {closing} in {context}", closing.offset)
        self._define(name, body, closing.offset)
        self._variables, self._declaration_stack, self._is_in_range = outer_state

    def _parse_body(self) -> tuple[Body, Jump]:
        """Parse statements, and return them with the `else` or `end` after them."""
        body: list[Statement] = []
        while self._token.kind is not Kind.EOF:
            node = self._parse_statement()
            if isinstance(node, Jump) and _is_else_or_end(node):
                return tuple(body), node
            body.append(node)
        raise self._build_error("unexpected EOF", self._token.offset)

    def _parse_statement(self) -> Statement:
        if self._token.kind is Kind.TEXT:
            token = self._advance()
            return Text(token.offset, token.text)
        if self._token.kind is not Kind.OPEN:
            raise self._build_unexpected_token_error("input")
        self._action_offset = self._advance().offset
        if self._is_at("if", "with", "range"):
            return self._parse_block()
        if self._is_at("template", "block"):
            return self._parse_template_call()
        if self._is_at("else", "end", "break", "continue"):
            return self._parse_jump()
        return Action(self._token.offset, self._parse_pipeline("command"))

    def _parse_jump(self) -> Jump:
        token = self._advance()
        jump = Jump(token.offset, token.text)
        if token.text == "else" and self._is_at("if", "with"):
            return jump
        self._expect_close(token.text if _is_else_or_end(jump) else str(jump))
        if not (_is_else_or_end(jump) or self._is_in_range):
            raise self._build_error(f"{jump} outside {{{{range}}}}", token.offset)
        return jump

    def _parse_block(self) -> Block:
        keyword = self._advance().text
        variable_count, was_in_range = len(self._declaration_stack), self._is_in_range
        pipeline = self._parse_pipeline(keyword)
        else_body: Body = ()
        with self._nest():
            self._is_in_range |= keyword == "range"
            body, closing = self._parse_body()
            self._is_in_range = was_in_range
            if closing.keyword == "else" and self._is_at(keyword):
                else_body = (self._parse_block(),)  # its `end` closes both blocks
            elif closing.keyword == "else":
                else_body, closing = self._parse_body()
                if closing.keyword != "end":
                    raise self._build_error(f"expected end; found {closing}", closing.offset)
        self._variables.difference_update(self._declaration_stack[variable_count:])
        del self._declaration_stack[variable_count:]
        return Block(pipeline.offset, keyword, pipeline, body, else_body)

    def _parse_template_call(self) -> TemplateCall:
        keyword = self._advance().text
        context, offset = f"{keyword} clause", self._token.offset
        name = self._parse_name(context)
        if keyword == "template" and self._token.kind is Kind.CLOSE:
            self._advance()
            return TemplateCall(offset, name, None)
        pipeline = self._parse_pipeline(context)
        if keyword == "block":
            self._parse_definition(name, context)
        return TemplateCall(offset, name, pipeline)

    def _parse_name(self, context: str) -> str:
        if self._token.kind is not Kind.STRING:
            raise self._build_unexpected_token_error(context)
        return str(self._parse_literal().value)

    def _parse_pipeline(self, context: str, *, is_parenthesized: bool = False) -> Pipeline:
        """Parse a pipeline with its closing delimiter or parenthesis."""
        offset = self._token.offset
        variables, is_assignment = self._parse_variables(context)
        commands = []
        while not (self._is_at(")") if is_parenthesized else self._token.kind is Kind.CLOSE):
            if not self._is_at_operand():
                raise self._build_unexpected_token_error(context)
            commands.append(self._parse_command())
        end_offset = self._advance().offset
        if not commands:
            raise self._build_error(f"missing value for {context}", end_offset)
        for stage, command in enumerate(commands[1:], 2):
            if _is_constant(command.operands[0]):
                raise self._build_error(f"non executable command in pipeline stage {stage}", end_offset)
        return Pipeline(offset, variables, is_assignment, tuple(commands))

    def _parse_variables(self, context: str) -> tuple[tuple[str, ...], bool]:
        """Parse `$x :=`, `$x =` or `$key, $value :=`. Return the names, and whether the operator is `=`."""
        names: list[str] = []
        while self._token.kind is Kind.VARIABLE and self._lookahead.text in {":=", "=", ","}:
            names.append(self._advance().text)
            if names[-1] not in self._variables:
                self._variables.add(names[-1])
                self._declaration_stack.append(names[-1])
            operator = self._advance()
            if operator.text != ",":
                return tuple(names), operator.text == "="
            if context != "range" or len(names) > 1:
                raise self._build_error(f"too many declarations in {context}", operator.offset)
            if self._token.kind not in {Kind.VARIABLE, Kind.CLOSE}:
                raise self._build_error("range can only initialize variables", self._token.offset)
        return tuple(names), False

    def _is_at_operand(self) -> bool:
        return self._token.kind in _OPERAND_KINDS or self._is_at("(", ".", "nil")

    def _parse_command(self) -> Command:
        offset = self._token.offset
        operands = [self._parse_operand()]
        while self._token.follows_space and self._is_at_operand():
            operands.append(self._parse_operand())
        if self._is_at("|"):
            self._advance()
        elif self._token.kind is not Kind.CLOSE and not self._is_at(")"):
            raise self._build_unexpected_token_error("operand")
        return Command(offset, tuple(operands))

    def _parse_operand(self) -> Operand:
        term = self._parse_term()
        offset, names = self._token.offset, []
        while self._token.kind is Kind.FIELD and not self._token.follows_space:
            names.append(self._advance().text[1:])
        if not names:
            return term
        if isinstance(term, Literal) or _is_constant(term):
            raise self._build_error(f"unexpected . after term {quote(str(term))}", offset)
        if isinstance(term, Selector):
            return Selector(offset, term.base, (*term.names, *names))
        return Selector(offset, term, tuple(names))

    def _parse_term(self) -> Operand:
        kind, text, offset, _ = self._token
        if kind in {Kind.STRING, Kind.CHARACTER, Kind.NUMBER} or text in _CONSTANTS:
            return self._parse_literal()
        self._advance()
        if kind is Kind.IDENTIFIER:
            if text not in self._functions:
                raise self._build_error(f"function {quote(text)} not defined", offset)
            return Identifier(offset, text)
        if kind is Kind.VARIABLE:
            if text not in self._variables:
                raise self._build_error(f"undefined variable {quote(text)}", offset)
            return Selector(offset, text, ())
        if text == "(":
            with self._nest():
                return self._parse_pipeline("parenthesized pipeline", is_parenthesized=True)
        return Selector(offset, "", (text[1:],) if kind is Kind.FIELD else ())

    def _parse_literal(self) -> Literal:
        kind, text, offset, _ = self._advance()
        if text in _CONSTANTS:
            return Literal(offset, text, _CONSTANTS[text])
        if self._is_lenient and text[0] == '"':
            with suppress(ValueError):
                return Literal(offset, text, json.loads(text).encode().decode())  # rejects a lone surrogate
        try:
            if kind is Kind.STRING:
                return Literal(offset, text, unquote(text))
            return Literal(offset, text, parse_number(text) if kind is Kind.NUMBER else parse_character(text))
        except ValueError as error:
            raise self._build_error(str(error), offset) from None
