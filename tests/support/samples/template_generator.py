"""Generates templates from a seed: calls of every pure function with mostly fitting arguments, inside every block."""

import json
import random

from strongroom_node.agent.template.functions import PURE_FUNCTIONS
from strongroom_node.gotemplate.signatures import read_signature

# These have no single result in Go (map order, capacities), or are documented to differ.
_EXCLUDED = {"spew_dump", "spew_printf", "spew_sdump", "spew_sprintf", "sprig_keys", "sprig_values", "call"}
# OpenBao has an older Sprig; and only JSON has a notation for a version.
_EXCLUDED |= {"sprig_sha512sum", "sprig_camelcase", "sprig_semver"}
_FUNCTIONS = sorted(PURE_FUNCTIONS.keys() - _EXCLUDED)
_STRINGS = [
    *("", " ", "a", "b", ",", "=", "a,b", "a=1,b=2", " x y ", "é", "ÉCole Straße", "fooBar2", "a/b", "l1\nl2\n", "<&'\">"),
    *("0", "7", "-3", "1.5", "1e3", "true", "no", "YQ==", "[1, 2]", '{"a": 1}', "k: v", "%d", "%v|%5s", "%q %x", "%.1f"),
]  # fmt: skip
_DOCUMENTS = [{}, {"a": 1, "b": "x"}, {"a": {"b": [1, None]}, "c": None}, {"a": "", "a/b": 2.5, "é": True}]
_PATTERN_PARTS = ["a", "b", ".", "é", r"\d", r"\w", r"\s", "[a-c]", "[^a]", "(a|b)", "(.)", "(?:,|)", "^", "$", r"\b"]
_DAMAGE = [
    "",
    "",
    "{{",
    "}}",
    "(",
    ")",
    '"',
    "`",
    "'",
    "|",
    "$",
    ".",
    ":=",
    "-",
    "\\",
    "\n",
    "/*",
    "0x",
    "9" * 20,
    "é",
    "\0",
]


class _Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.choose = self.random.choice

    def build_call(self, depth: int) -> str:
        name = self.choose(_FUNCTIONS)
        fixed, variadic, _ = read_signature(PURE_FUNCTIONS[name])
        go_types = [*fixed, *[variadic] * self.random.randint(1, 2) * bool(variadic)]
        arguments = [self.build_value(go_type, depth - 1) for go_type in go_types]
        if arguments and arguments[-1] != "nil" and self.random.random() < 0.3:
            return f"{arguments.pop()} | {name} {' '.join(arguments)}"
        return f"{name} {' '.join(arguments)}"

    def build_regex_call(self) -> str:
        parts = [self.choose(_PATTERN_PARTS) + self.choose(["", "", "*", "+", "?", "*?", "{1,2}"]) for _ in range(3)]
        pattern = self.choose(["", "", "(?i)", "(?m)", "(?s)"]) + self.choose(["", "", "|"]).join(parts)
        return f'regexReplaceAll `{pattern}` "<$0:$1>" {self.build_value("string", 0)}'

    def build_value(self, go_type: str, depth: int) -> str:
        if go_type == "interface {}":
            if depth > 0 and self.random.random() < 0.2:
                return f"({self.build_call(depth)})"
            if self.random.random() < 0.2:
                return self.choose(["nil", "1.5", "-2.0", "1e9", "$s.nope", '(parseUint "3")'])
            go_type = self.choose(
                ["string", "int", "int", "bool", "[]string", "[]interface {}", "map[string]interface {}"]
            )
        if go_type == "string":
            if depth > 0 and self.random.random() < 0.3:
                return f"(print ({self.build_call(depth)}))"
            return self.choose(["$s.user", *(json.dumps(text, ensure_ascii=False) for text in _STRINGS)])
        if go_type == "[]string":
            return f'(split "," {self.build_value("string", 0)})'
        if go_type == "[]interface {}":
            items = (self.build_value("interface {}", 0) for _ in range(self.random.randint(0, 2)))
            return f"(sprig_list {' '.join(items)})"
        if go_type == "map[string]interface {}":
            return f"(parseJSON `{json.dumps(self.choose(_DOCUMENTS))}`)"
        return self.choose(["true", "false"] if go_type == "bool" else ["0", "1", "2", "3", "-1"])

    def build_statement(self, depth: int) -> str:
        left, right = self.choose(["{{ ", "{{", "{{- "]), self.choose([" }}", "}}", " -}}"])
        keyword = self.choose(["if", "with", "range", "", "", "", "", ""]) if depth else ""
        if not keyword:
            action = self.build_regex_call() if self.random.random() < 0.1 else self.build_call(2)
            return f" {left}{action}{right}\n"
        value = self.build_value(self.choose(["[]string", "map[string]interface {}", "int"]), 0)
        body, otherwise = self.build_statement(depth - 1), self.choose(["", " {{ else }} none "])
        return f"{left}{keyword} $v := {value}{right} [{{{{ . }}}}{{{{ $v }}}}]{body}{otherwise}{{{{ end }}}}"


def generate_template(seed: int) -> str:
    """Generate a template that reads v1/app. Most of them render."""
    return '{{ with secret "v1/app" }}{{ with $s := .Data }}' + _Generator(seed).build_statement(2) + "{{ end }}" * 2


def generate_damaged_template(seed: int) -> str:
    """Generate a template, and then replace a few characters."""
    text, generator = generate_template(seed), random.Random(seed)
    for _ in range(generator.randint(1, 3)):
        offset = generator.randrange(len(text))
        text = text[:offset] + generator.choice(_DAMAGE) + text[offset + generator.randint(0, 3) :]
    return text
