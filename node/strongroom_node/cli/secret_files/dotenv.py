"""Reading and writing of `.env` files. Variables are never expanded, and errors name a line but never a value."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from strongroom_client.json_text import is_encodable, write_json

# JavaScript's white space, which differs from Python's, so that the web UI reads the same values.
_SPACES: Final = "\t\v\f \xa0\u1680\u2028\u2029\u202f\u205f\u3000\ufeff" + "".join(map(chr, range(0x2000, 0x200B)))
_SPACE: Final = f"[{_SPACES}]"
BLANK_LINE: Final = re.compile(rf"{_SPACE}*(#.*)?$")
ASSIGNMENT: Final = re.compile(rf"{_SPACE}*(?:export{_SPACE}+)?(\w[\w.-]*){_SPACE}*=")
_COMMENT: Final = re.compile(f"{_SPACE}#")
_QUOTED: Final = {
    '"': re.compile(r'"((?:[^"\\]|\\.)*+)"', re.DOTALL),
    "'": re.compile(r"'([^']*)'"),
    "`": re.compile(r"`([^`]*)`"),
}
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
    while position < len(text):
        end = text.index("\n", position)
        if not BLANK_LINE.match(text, position, end):
            assignment = ASSIGNMENT.match(text, position, end)
            if assignment is None:
                raise ValueError(f"Line {line_number} is not KEY=value. A value with several lines needs quotes.")
            key = assignment[1]
            source = text[assignment.end() : end]
            value, end = _parse_value(text, source, end, line_number)
            problems = _list_warnings(key, source.lstrip(_SPACES), value, is_repeated=key in values)
            warnings += [f"Line {line_number}: {problem}" for problem in problems]
            values[key] = value
        line_number += text.count("\n", position, end + 1)
        position = end + 1
    return values, warnings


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
        raise ValueError(
            f'Line {line_number}: text follows the closing quote. Within double quotes, write a quote as \\".'
        )
    if stripped[0] != '"':
        return quoted[1], end
    return re.sub(r'\\([nrt"\\$`])', lambda escape: _ESCAPES.get(escape[1], escape[1]), quoted[1]), end


def _list_warnings(key: str, source: str, value: str, *, is_repeated: bool) -> Iterator[str]:
    if is_repeated:
        yield f"{key} appears again, and this value replaces the earlier one."
    if source.startswith(tuple("\u201c\u201d\u2018\u2019\u201e")):
        yield f"the typographic quotes are part of the value of {key}."
    if not source.startswith("'") and re.search(r"(?<!\\)\$\{\w", source, re.ASCII):
        yield f"the variable in {key} is not expanded."
    if re.match(r'"[A-Za-z]:\\(?!\\)', source) and re.search(r"[\n\r\t]", value):
        yield f"\\n, \\r or \\t in {key} became a control character. Put a Windows path in single quotes."


def format_variable(value: Any) -> str:
    """Return the text that an environment variable has for a JSON value."""
    return value if isinstance(value, str) else write_json(value)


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
