import re
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node import hcl
from strongroom_node.cli.formats.hcl_format import FormatFailed, format_hcl

SOURCE = """# top
path "secret/*" { capabilities=["read",
"list"]   # why
   min_wrapping_ttl = "1m"
  max = 1
  allowed_parameters = { "a" = ["b"]
   "*" = [] }
}
path "x" { capabilities = ["read","list"] }


/* of
 two */
path "y" {
# c
policy = "write"
text = <<EOF
 keep
   this
EOF
}"""
FORMATTED = """# top
path "secret/*" {
  capabilities = [
    "read",
    "list",
  ] # why

  min_wrapping_ttl = "1m"
  max              = 1

  allowed_parameters = {
    "a" = ["b"]
    "*" = []
  }
}

path "x" {
  capabilities = ["read", "list"]
}

/* of
 two */
path "y" {
  # c
  policy = "write"

  text = <<EOF
 keep
   this
EOF
}
"""
JSON = """{
  "path": {
    "a/*": {
      "capabilities": [
        "read"
      ]
    }
  }
}
"""


def test_format_hcl_produces_the_canonical_layout() -> None:
    assert format_hcl(SOURCE) == FORMATTED
    assert format_hcl(FORMATTED) == FORMATTED


@pytest.mark.parametrize(
    "source",
    [
        'path "x" {',
        "}",
        "path",
        "a = ",
        "a = [1",
        "a = [1 2]",
        "= 1",
        'a = "',
        "a { b } c",
        "{" * 100,
        "a=[" * 200,
        "a{" * 200,
    ],
)
def test_invalid_hcl_is_rejected(source: str) -> None:
    with pytest.raises(FormatFailed):
        format_hcl(source)


def test_empty_source_formats_to_an_empty_string() -> None:
    assert format_hcl("") == ""
    assert format_hcl("\n\n") == ""


@pytest.mark.integration
@given(st.text(alphabet='ab"{}[]=,# \n$\\', max_size=60))
def test_arbitrary_text_is_formatted_idempotently_or_rejected(source: str) -> None:
    try:
        formatted = format_hcl(source)
    except FormatFailed:
        return
    assert format_hcl(formatted) == formatted
    assert "".join(formatted.split()).replace(",", "") == "".join(source.split()).replace(",", "")


def test_policy_fmt_rewrites_a_valid_file_and_leaves_an_invalid_one(strongroom, tmp_path) -> None:
    path = tmp_path / "p.hcl"
    path.write_text(SOURCE)
    assert strongroom("policy", "fmt", str(path)).out == f"Success! Formatted policy: {path}\n"
    assert path.read_text() == FORMATTED
    path.write_text("path {{")
    assert strongroom("policy", "fmt", str(path)).code == 1
    assert path.read_text() == "path {{"
    assert strongroom("policy", "fmt", "/nonexistent").err == (
        "Error reading source file: open /nonexistent: no such file or directory\n"
    )


GAPS = ("", "", " ", "\n", "# c\n", "/* d */")
ENDS = ("\n", " ", ",", ", # c\n", "\n,\n")


def generate_value(random: Random, depth: int) -> str:
    """Generate a value in a random one of its valid spellings."""
    if depth == 0 or random.random() < 0.5:
        return random.choice(("1", "true", '"b c"', "<<E\n x\nE\n"))
    gap = random.choice(GAPS)
    if random.random() < 0.5:
        return (
            "[" + "".join(gap + generate_value(random, depth - 1) + gap + "," for _ in range(random.randrange(3))) + "]"
        )
    return "{" + gap + generate_body(random, depth - 1) + "}"


def generate_body(random: Random, depth: int = 3) -> str:
    """Generate items with whitespace, comments and commas wherever the parser allows them."""
    text = ""
    for _ in range(random.randrange(4)):
        gap = random.choice(GAPS)
        text += gap + random.choice(("a ", "bbb ", '"b c"')) + gap
        inner = generate_body(random, depth - 1) if depth else ""
        text += random.choice((f"= {gap}{generate_value(random, depth)}", "{" + gap + inner + "}", '"x"' + gap + "{}"))
        text += random.choice(ENDS)
    return text


@pytest.mark.integration
@given(st.randoms(use_true_random=False).map(generate_body))
def test_formatting_preserves_the_meaning_and_comments_of_valid_hcl(source: str) -> None:
    formatted = format_hcl(source)
    assert hcl.to_plain(hcl.parse(formatted)) == hcl.to_plain(hcl.parse(source))
    assert format_hcl(formatted) == formatted
    assert all(formatted.count(comment) == source.count(comment) for comment in ("# c", "/* d */"))


@pytest.mark.integration
@given(st.text(alphabet='ab"{}[]=,# \n', max_size=20))
def test_formatter_rejects_what_the_parser_rejects(source: str) -> None:
    try:
        hcl.parse(source)
    except hcl.HCLError as error:
        with pytest.raises(FormatFailed, match=re.escape(str(error))):
            format_hcl(source)


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ('path "x"\n{\n  capabilities = ["read"],\n}', 'path "x" {\n  capabilities = ["read"]\n}\n'),
        ('path "x" { # why\n}, path "y" {}', 'path "x" {\n  # why\n}\n\npath "y" {}\n'),
        ("a = [<<E\nx\nE\n, 1]", "a = [\n  <<E\nx\nE\n  ,\n  1,\n]\n"),
        ("a = 1, # why\nbb = 2", "a  = 1 # why\nbb = 2\n"),
        ("a = [1,, 2,]", "a = [1, 2]\n"),
        ('{"path":{"a/*":{"capabilities":["read"]}}}', JSON),
    ],
)
def test_alternative_syntax_is_normalized(source: str, expected: str) -> None:
    assert format_hcl(source) == expected
