"""Reading and writing of `.env` files. Variables are never expanded, and errors name a line but never a value."""

import re
from collections.abc import Mapping
from typing import Any, Final

from strongroom_client.json_text import is_encodable
from strongroom_node.cli.secret_files.reserved_names import find_effect
from strongroom_node.cli.secret_files.variable_values import format_variable

# JavaScript's white space, which differs from Python's, so that the web UI reads the same values.
_SPACES: Final = "\t\v\f \xa0\u1680\u2028\u2029\u202f\u205f\u3000\ufeff" + "".join(map(chr, range(0x2000, 0x200B)))
_SPACE: Final = f"[{_SPACES}]"
BLANK_LINE: Final = re.compile(rf"{_SPACE}*(#.*)?$")
_LINE_START: Final = re.compile(rf"{_SPACE}*(?:export{_SPACE}+)?")
# .NET separates sections with colons. A key cannot end with one, because `key: =value` is YAML.
ASSIGNMENT: Final = re.compile(rf"{_LINE_START.pattern}(\w[\w.:-]*)(?<!:){_SPACE}*=")
_COMMENT: Final = re.compile(f"{_SPACE}#")
_QUOTED: Final = {
    '"': re.compile(r'"((?:[^"\\]|\\.)*+)"', re.DOTALL),
    "'": re.compile(r"'([^']*)'"),
    "`": re.compile(r"`([^`]*)`"),
}
_ESCAPED_SINGLE_QUOTED: Final = re.compile(r"'((?:[^'\\]|\\.)*+)'", re.DOTALL)
_QUOTE_ADVICE: Final = {
    '"': 'Within double quotes, write a quote as \\".',
    "'": "Put a value that contains ' in double quotes.",
    "`": "Put a value that contains ` in single quotes.",
}
_SUBSTITUTION: Final = re.compile(r"`|\$[\w{(\[@*#?$!-]", re.ASCII)
_UNQUOTED_SUBSTITUTION: Final = re.compile(r"""(^|:)~[\w+-]*(/|:|\Z)|\$['"]|[<>]\(|\\([ $`'"#\\]|\Z)""", re.ASCII)
_TYPOGRAPHIC_QUOTING: Final = re.compile(rf"""[\u2018-\u201e].*[\u2018-\u201e"']({_SPACE}+#.*)?""")
_PADDED_LINE: Final = re.compile(r"(?:[\w.:-]*:)?([\w-]+)(=+)", re.ASCII)
_WORDS: Final = re.compile(
    r"[A-Z\d_-]+|[a-z\d_-]+|.*__.*|[A-Z]{0,4}[a-z]{2,}\d*([_-]*[A-Z]{1,4}[a-z]{2,}\d*)*(Id|[A-Z]{2,4})?", re.ASCII
)
_WRAPPED_LINE_CHARS_MIN: Final = 60
"""Encoders wrap base64 after 60, 64 or 76 characters."""
_RANDOM_NAME_CHARS_MIN: Final = 22
"""The length of 128 bits in base64."""
_CHARACTER_NAMES: Final = frozendict({" ": "a space", '"': "a quote"})
_ESCAPES: Final = {"n": "\n", "r": "\r", "t": "\t"}

VARIABLE_NAME: Final = re.compile(r"[A-Za-z_]\w*", re.ASCII)
# A shell evaluates these as prompts or as arithmetic, which runs the commands in them in spite of any quoting.
_EVALUATED_NAME: Final = re.compile(
    r"PS[0-4]|PROMPT_COMMAND|BASH_ENV|BASHPID|MAILPATH|MAILCHECK|S?RANDOM|SECONDS|LINENO|OPTIND|HISTCMD"
    r"|RPROMPT2?|RPS[12]|PROMPT[2-4]|SPROMPT|HISTSIZE|SAVEHIST"
)
_EXPANDED_NAMES: Final = ("ENV", "PROMPT")
"""Names that a shell expands too, but that applications use. They are harmless without `$` and backticks."""
_NEEDS_DOUBLE_QUOTES: Final = re.compile(r"'|\\\\|\\\Z")
# `docker run --env-file` ignores quotes, and would take such a line for another variable. PEM's padding is exempt.
_INNER_ASSIGNMENT: Final = re.compile(rf"\n{_SPACE}*[A-Za-z_]\w*=(?!=?\n-----END )", re.ASCII)


def parse_dotenv(text: str) -> tuple[dict[str, Any], list[str]]:
    """Parse text whose lines all end with a line feed. Return the values and warnings. Raises ValueError."""
    values: dict[str, Any] = {}
    warnings: list[str] = []
    position = 0
    line_number = 1
    previous_source = ""
    while position < len(text):
        end = text.index("\n", position)
        if BLANK_LINE.match(text, position, end):
            previous_source = ""
        else:
            assignment = ASSIGNMENT.match(text, position, end)
            if assignment is None:
                raise ValueError(f"Line {line_number} is not KEY=value. {_advise_on_line(text[position:end])}")
            _reject_continuation(text[position:end].strip(_SPACES), previous_source, line_number)
            key = assignment[1]
            source = text[assignment.end() : end]
            value, end = _parse_value(text, source, end, line_number)
            previous_source = text[assignment.end() : end].strip(_SPACES)
            if values.setdefault(key, value) != value:
                raise ValueError(f"Line {line_number}: {key} appears twice, with different values. Remove one.")
            if problem := _find_quoting_mistake(key, previous_source, value):
                raise ValueError(f"Line {line_number}: {problem}")
            if _has_substitution(previous_source, value):
                warnings.append(
                    f"Line {line_number}: a variable, command or escape in {key} is not expanded. "
                    "If it is literal text, use single quotes."
                )
        line_number += text.count("\n", position, end + 1)
        position = end + 1
    return values, warnings


def _advise_on_line(line: str) -> str:
    """Explain why a line is no assignment. It may be part of a value, so at most one character is quoted."""
    if line.lstrip(_SPACES).startswith(("//", "/*", ";")):
        return "A comment starts with #."
    key = _LINE_START.sub("", line.partition("=")[0], count=1).rstrip(_SPACES)
    if "=" not in line or not key:
        return "A value with several lines needs quotes."
    if excluded := re.search(r"[^\w.:-]", key):
        character = excluded[0]
        name = f'"{character}"' if "!" <= character <= "~" else f"U+{ord(character):04X}"
        problem = f"contain {_CHARACTER_NAMES.get(character, name)}"
    else:
        problem = f'start with "{key[0]}"' if key[0] in ".:-" else 'end with ":"'
    return f"A key cannot {problem}: use JSON for such a key. If the line continues a value, put that value in quotes."


def _reject_continuation(line: str, previous_source: str, line_number: int) -> None:
    """Reject the padded end of a base64 or base32 value, which would become a key's name. Raises ValueError."""
    padded = _PADDED_LINE.fullmatch(line)
    if padded is None:
        return
    name, padding = padded.groups()
    tail = previous_source[-_WRAPPED_LINE_CHARS_MIN:]
    is_wrapped = len(tail) == _WRAPPED_LINE_CHARS_MIN and re.fullmatch(r"(?![\da-fA-F]+$)[\w+/-]+", tail, re.ASCII)
    is_encoded = len(name + padding) % 4 == 0 and name[-1] in "AEIMQUYcgkosw048"  # the bits before the padding are zero
    is_name = _WORDS.fullmatch(name) and not (is_wrapped and name.isalnum())  # a short last line can look like a word
    is_long = len(name) >= _RANDOM_NAME_CHARS_MIN and name.isalnum()
    if (is_wrapped or is_long) and ((is_encoded and not is_name) or len(padding) > 1):
        raise ValueError(
            f"Line {line_number} looks like the rest of a value. A value with several lines needs quotes. "
            'For an empty value, write KEY="".'
        )


def _parse_value(text: str, source: str, end: int, line_number: int) -> tuple[str, int]:
    """Parse the value that starts in `source`, the rest of the line up to `end`. Also return its last line's end."""
    stripped = source.lstrip(_SPACES)
    pattern = _QUOTED.get(stripped[:1])
    if pattern is None:
        return _COMMENT.split(source, 1)[0].strip(_SPACES), end
    quoted = pattern.match(text, end - len(stripped))
    if quoted is None:
        raise ValueError(f"Line {line_number}: the quote is never closed.")
    end = text.index("\n", quoted.end())
    if not BLANK_LINE.match(text, quoted.end(), end):
        # python-dotenv writes \' within single quotes. A shell's reading comes first, for values such as 'C:\'.
        if escaped := _ESCAPED_SINGLE_QUOTED.match(text, quoted.start()):
            end = text.index("\n", escaped.end())
            if BLANK_LINE.match(text, escaped.end(), end):
                return re.sub(r"\\(['\\])", r"\1", escaped[1]), end
        raise ValueError(f"Line {line_number}: text follows the closing quote. {_QUOTE_ADVICE[stripped[0]]}")
    if stripped[0] != '"':
        return quoted[1], end
    return re.sub(r'\\([nrt"\\$`])', lambda escape: _ESCAPES.get(escape[1], escape[1]), quoted[1]), end


def _has_substitution(source: str, value: str) -> bool:
    """Return whether a shell would replace a part of a value, whose text with quotes and comment is `source`."""
    if source.startswith(("'", "`")):
        return source[0] == "`"
    if quoted := _QUOTED['"'].match(source):
        return bool(_SUBSTITUTION.search(re.sub(r"\\.", " ", quoted[1])))
    return bool(_SUBSTITUTION.search(value) or _UNQUOTED_SUBSTITUTION.search(value))


def _find_quoting_mistake(key: str, source: str, value: str) -> str:
    if _TYPOGRAPHIC_QUOTING.fullmatch(source):
        return f"the typographic quotes would be part of the value of {key}. Use straight quotes."
    if re.match(r'"[A-Za-z]:\\(?!\\)', source) and re.search(r"[\n\r\t]", value):
        return f"\\n, \\r or \\t in {key} would become a control character. Put a Windows path in single quotes."
    return ""


def list_reserved_name_warnings(data: Mapping[str, Any]) -> list[str]:
    """Return a warning for each key that `run` would reject because it controls programs."""
    return [
        f"{key} {effect}. Check its value before you load the file." for key in data if (effect := find_effect(key))
    ]


def format_dotenv(data: Mapping[str, Any]) -> str:
    """Format a file from which `sh`, python-dotenv and `parse_dotenv` read the same values, or raise ValueError."""
    lines = []
    for key, value in data.items():
        if not VARIABLE_NAME.fullmatch(key):  # a shell would run such a line as a command
            raise ValueError(f'The key "{key}" is not a valid name for an environment variable.')
        text = format_variable(value)
        if _EVALUATED_NAME.fullmatch(key) or (key in _EXPANDED_NAMES and re.search("[$`]", text)):
            raise ValueError(f"A shell would evaluate the value of {key}.")
        if problem := _find_unportable_text(text):
            raise ValueError(f"The value of {key} has {problem}, which not every reader of .env files preserves.")
        lines.append(f"{key}={_quote_value(text)}\n")
    return "".join(lines)


def _find_unportable_text(text: str) -> str:
    if "\0" in text or not is_encodable(text):
        return "a NUL character or invalid Unicode"
    if "\r" in text:  # a shell does not decode \r, and the others take the character for a line end
        return "a carriage return"
    if "${" in text:  # python-dotenv expands it within any quotes
        return '"${"'
    if _NEEDS_DOUBLE_QUOTES.search(text) and re.search("[$`]", text):  # python-dotenv does not decode \$ and \`
        return "$ or ` together with ' or a backslash"
    if _INNER_ASSIGNMENT.search(text):
        return "a line that looks like another variable"
    return ""


def _quote_value(text: str) -> str:
    if re.fullmatch(r"[\w@%+=:,./-]*", text, re.ASCII) and not re.search("(^|:)=", text):  # zsh expands =ls to a path
        return text
    if not _NEEDS_DOUBLE_QUOTES.search(text):
        return f"'{text}'"
    return '"' + re.sub(r'["\\]', r"\\\g<0>", text) + '"'
