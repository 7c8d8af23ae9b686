"""The parser: builds a tree from HCL 1, or from JSON if the input starts with `{`."""

from typing import Final

from strongroom_node.hcl.lexer import Lexer, TokenType
from strongroom_node.hcl.tree import HCLError, Item, Key, Kind, Limits, ListValue, Literal, ObjectValue, Value

_LITERAL_KINDS: Final[dict[TokenType, Kind]] = {
    "STRING": Kind.STRING,
    "HEREDOC": Kind.HEREDOC,
    "NUMBER": Kind.NUMBER,
    "FLOAT": Kind.FLOAT,
    "BOOL": Kind.BOOL,
    "NULL": Kind.NULL,
}
_DEFAULT_LIMITS: Final = Limits()


def parse(text: str, limits: Limits = _DEFAULT_LIMITS, *, has_secrets: bool = False) -> ObjectValue:
    """Parse a document. Raises HCLError with the line and column of the first error.

    With `has_secrets`, the error quotes nothing from the text: a value without quotes can look like a key.
    """
    if text[:1] == "\ufeff":
        text = text[1:]
    if text.lstrip(" \t\r\n").startswith("{"):
        return _JSONParser(text, limits, has_secrets=has_secrets).parse_document()
    return _HCLParser(text, limits, has_secrets=has_secrets).parse_document()


class _BaseParser:
    """Base of the HCL and JSON parsers. It owns the lexer, limits the nesting depth and builds literals."""

    is_json = False

    def __init__(self, text: str, limits: Limits, *, has_secrets: bool) -> None:
        self._lexer = Lexer(text, limits, is_json=self.is_json, has_secrets=has_secrets)
        self._source = self._lexer.source
        self._remaining_depth = limits.depth_max

    def _build_literal(self, kind: Kind) -> Literal:
        lexer = self._lexer
        value, offset = lexer.value, lexer.offset
        text = value if isinstance(value, str) else self._source.text[offset : lexer.end]
        return Literal(kind, value, text, offset, self._source)

    def _enter_nesting_level(self) -> None:
        self._remaining_depth -= 1
        if self._remaining_depth < 0:
            raise self._lexer.build_error("nested too deeply")

    def _build_token_error(self, kind: TokenType) -> HCLError:
        lexer = self._lexer
        position = self._source.position(lexer.offset)
        token_text = "" if lexer.has_secrets else f" {self._source.text[lexer.offset : lexer.end]}"
        return lexer.build_unexpected_token_error(f"Unknown token: {position} {kind}{token_text}")


class _HCLParser(_BaseParser):
    """A recursive-descent parser for HCL 1, with the grammar and error messages of HashiCorp's Go parser."""

    def parse_document(self) -> ObjectValue:
        return ObjectValue(self._parse_items("EOF"), 0, self._source)

    def _parse_items(self, closing_token: TokenType) -> tuple[Item, ...]:
        lexer = self._lexer
        items: list[Item] = []
        kind = lexer.next()
        while kind != closing_token:
            if kind == "EOF":
                lexer.next()
                raise lexer.build_error("object expected closing RBRACE got: EOF")
            items.append(self._parse_item(kind))
            kind = lexer.next()
            if kind == "COMMA":
                kind = lexer.next()
        return tuple(items)

    def _parse_item(self, kind: TokenType) -> Item:
        lexer = self._lexer
        keys: list[Key] = []
        while kind in ("IDENT", "STRING"):
            keys.append(Key(str(lexer.value), lexer.offset, lexer.end, self._source))
            kind = lexer.next()
        if kind == "ASSIGN" and len(keys) == 1:
            equals_offset = lexer.offset
            return Item(tuple(keys), self._parse_value(), equals_offset)
        if kind == "LBRACE" and keys:
            return Item(tuple(keys), self._parse_object(), -1)
        raise lexer.build_unexpected_token_error(_describe_item_error(kind, keys, has_secrets=lexer.has_secrets))

    def _parse_value(self) -> Value:
        kind = self._lexer.next()
        literal_kind = _LITERAL_KINDS.get(kind)
        if literal_kind is not None:
            return self._build_literal(literal_kind)
        if kind == "LBRACK":
            return self._parse_list()
        if kind == "LBRACE":
            return self._parse_object()
        raise (
            self._lexer.build_error("unexpected end of input, expected a value")
            if kind == "EOF"
            else self._build_token_error(kind)
        )

    def _parse_object(self) -> ObjectValue:
        self._enter_nesting_level()
        offset = self._lexer.offset
        items = self._parse_items("RBRACE")
        self._remaining_depth += 1
        return ObjectValue(items, offset, self._source)

    def _parse_list(self) -> ListValue:
        self._enter_nesting_level()
        lexer = self._lexer
        offset = lexer.offset
        items: list[Value] = []
        needs_comma = False
        while (kind := lexer.next()) != "RBRACK":
            if kind == "COMMA":
                needs_comma = False
                continue
            if needs_comma:
                raise lexer.build_unexpected_token_error(f"error parsing list, expected comma or list end, got: {kind}")
            needs_comma = True
            literal_kind = _LITERAL_KINDS.get(kind)
            if literal_kind is not None:
                items.append(self._build_literal(literal_kind))
            elif kind == "LBRACE":
                items.append(self._parse_object())
            elif kind == "LBRACK":
                items.append(self._parse_list())
            else:
                raise lexer.build_unexpected_token_error(f"unexpected token while parsing list: {kind}")
        self._remaining_depth += 1
        return ListValue(tuple(items), offset, self._source)


def _describe_item_error(kind: TokenType, keys: list[Key], *, has_secrets: bool) -> str:
    if kind == "ASSIGN":
        return "nested object expected: LBRACE got: ASSIGN" if keys else "no object keys found!"
    if kind == "LBRACE":
        return "expected: IDENT | STRING got: LBRACE"
    if kind in ("EOF", "RBRACE") and keys:
        key_text = " ".join(key.raw for key in keys)
        subject = f"at {keys[0].position}" if has_secrets else f"'{key_text}'"
        return f"key {subject} expected start of object ('{{') or assignment ('=')"
    return f"expected: IDENT | STRING | ASSIGN | LBRACE got: {kind}"


class _JSONParser(_BaseParser):
    """A JSON parser. As in HCL, duplicate names are all kept and a trailing comma is ignored."""

    is_json = True

    def parse_document(self) -> ObjectValue:
        self._lexer.next()
        root_object = self._parse_object()
        kind = self._lexer.next()
        if kind != "EOF":
            raise self._lexer.build_unexpected_token_error(f"expected: EOF got: {kind}")
        return root_object

    def _parse_value(self, kind: TokenType) -> Value:
        literal_kind = _LITERAL_KINDS.get(kind)
        if literal_kind is not None:
            return self._build_literal(literal_kind)
        if kind == "LBRACE":
            return self._parse_object()
        if kind == "LBRACK":
            return self._parse_list()
        raise self._build_token_error(kind)

    def _parse_object(self) -> ObjectValue:
        self._enter_nesting_level()
        lexer = self._lexer
        offset = lexer.offset
        items: list[Item] = []
        kind = lexer.next()
        while kind != "RBRACE":
            if kind != "STRING":
                raise lexer.build_unexpected_token_error(f"expected: STRING got: {kind}")
            key = Key(str(lexer.value), lexer.offset, lexer.end, self._source)
            kind = lexer.next()
            if kind != "COLON":
                raise lexer.build_unexpected_token_error(f"expected: COLON got: {kind}")
            colon = lexer.offset
            items.append(Item((key,), self._parse_value(lexer.next()), colon))
            kind = lexer.next()
            if kind == "COMMA":
                kind = lexer.next()
            elif kind != "RBRACE":
                raise lexer.build_unexpected_token_error(f"object expected closing RBRACE got: {kind}")
        self._remaining_depth += 1
        return ObjectValue(tuple(items), offset, self._source, is_json=True)

    def _parse_list(self) -> ListValue:
        self._enter_nesting_level()
        lexer = self._lexer
        offset = lexer.offset
        items: list[Value] = []
        kind = lexer.next()
        while kind != "RBRACK":
            items.append(self._parse_value(kind))
            kind = lexer.next()
            if kind == "COMMA":
                kind = lexer.next()
            elif kind != "RBRACK":
                raise lexer.build_unexpected_token_error(f"error parsing list, expected comma or list end, got: {kind}")
        self._remaining_depth += 1
        return ListValue(tuple(items), offset, self._source)
