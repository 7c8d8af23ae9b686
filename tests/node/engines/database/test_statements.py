import base64
import json
import secrets

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.engines.database.plugins.postgresql import PLUGIN
from strongroom_node.engines.database.role_warnings import is_schema_wide_grant
from strongroom_node.engines.database.statements import MYSQL, POSTGRESQL, StatementInvalid, parse_statements
from strongroom_node.engines.database.usernames import generate_username

TEXTS = st.text(st.characters(blacklist_characters="\0", blacklist_categories=["Cs"]), min_size=1, max_size=12)
METACHARACTERS = st.text(st.sampled_from("'\"`\\;$-/*{}aZ \n"), min_size=1, max_size=8)


def fill_statements(text, dialect=POSTGRESQL, **values):
    return [statement.fill(values) for statement in parse_statements([text], dialect)]


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ("", 0),
        (" ; ;\n", 0),
        ("SELECT 1", 1),
        ("SELECT 1; SELECT 2;", 2),
        ("SELECT ';'; SELECT \";\"", 2),
        ("SELECT 'it''s;'; SELECT 2", 2),
        (r"SELECT E'it\'s;'; SELECT 2", 2),
        (r"SELECT '\'; SELECT 2", 2),
        ("DO $$ BEGIN; END; $$; SELECT 2", 2),
        ("DO $a$ SELECT $$;$$; $a$", 1),
        ("SELECT 1 -- it's; one\n; SELECT 2", 2),
        ("SELECT /* it's; */ 1; SELECT 2", 2),
        ("SELECT a$b$; SELECT c$b$", 2),
        ("SELECT 1 # 2; SELECT 1 ` 2; SELECT 3", 3),
        ("SELECT 1 /*! it's; */", 1),
        ("DO LANGUAGE plperl $$ # it's; Perl $$; SELECT 2", 2),
    ],
)
def test_semicolon_splits_statements_only_outside_quotes_and_comments(text, count):
    assert len(parse_statements([text], POSTGRESQL)) == count


def test_mysql_tokenizer_accepts_backslash_escapes_and_no_dollar_quotes():
    assert len(parse_statements([r"SELECT 'it\'s;'; SELECT 2"], MYSQL)) == 2
    assert len(parse_statements(["SELECT $$; SELECT 2"], MYSQL)) == 2
    assert fill_statements(r"SET @a = '{{password}}'", MYSQL, password="a\\'b") == [r"SET @a = 'a\\''b'"]


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ("# the shop's readers; all\nSELECT 1; SELECT 2", 2),
        ("SELECT 1--1; SELECT 2", 2),
        ("SELECT 1 -- it's\r; one", 1),
        ("SELECT /* /* */ 1; SELECT 2", 2),
        ('SELECT "it\\"s;", `a\\`; SELECT 2', 2),
    ],
)
def test_mysql_comment_and_quote_syntax_is_recognized(text, count):
    assert len(parse_statements([text], MYSQL)) == count


def test_placeholders_in_mysql_executable_comments_are_substituted():
    assert fill_statements("/*!80000 DROP USER '{{name}}' */ /*M! , '{{name}}' */", MYSQL, name="a") == [
        "/*!80000 DROP USER 'a' */ /*M! , 'a' */"
    ]


def test_statements_are_accepted_as_text_json_array_or_base64():
    statements = ["CREATE USER a, b", "GRANT x TO a"]
    for texts in (
        statements,
        [";".join(statements)],
        [json.dumps(statements)],
        [base64.b64encode(json.dumps(statements).encode()).decode()],
    ):
        assert [statement.text.strip() for statement in parse_statements(texts, POSTGRESQL)] == statements


@pytest.mark.parametrize("text", ["SELECT 'a", 'SELECT "a', "DO $a$ x $b$", "SELECT E'a\\'"])
def test_unterminated_quote_is_rejected(text):
    with pytest.raises(StatementInvalid, match="unterminated"):
        parse_statements([text], POSTGRESQL)


def test_statement_count_and_length_are_limited():
    with pytest.raises(StatementInvalid, match="at most 1000"):
        parse_statements(["SELECT 1;" * 1001], POSTGRESQL)
    with pytest.raises(StatementInvalid, match="at most 65536"):
        parse_statements(["x" * 65537], POSTGRESQL)


def test_placeholder_is_escaped_for_its_quoting_context():
    name = "a\"b'c"
    text = "CREATE ROLE {{name}}; ALTER ROLE \"{{name}}\" SET x = '{{name}}' -- {{name}}"
    assert fill_statements(text, name=name) == [
        'CREATE ROLE "a""b\'c"',
        " ALTER ROLE \"a\"\"b'c\" SET x = 'a\"b''c' -- {{name}}",
    ]
    assert fill_statements("CREATE ROLE {{name}}", name="app_1") == ["CREATE ROLE app_1"]
    with pytest.raises(StatementInvalid, match=r"password\}\} is not available"):
        fill_statements("SELECT '{{password}}'", name="x")
    with pytest.raises(StatementInvalid, match="contains this delimiter"):
        fill_statements("DO $$ {{name}} $$", name="a$$b")


@pytest.mark.integration
@given(METACHARACTERS | TEXTS)
def test_value_cannot_escape_its_quotes(value):
    for mark, dialect in (("'", POSTGRESQL), ('"', POSTGRESQL), ("E'", POSTGRESQL), ("'", MYSQL), ("`", MYSQL)):
        text = f"SELECT {mark}{{{{name}}}}{mark[-1]}; SELECT 2"
        (first, second) = fill_statements(text, dialect, name=value)
        reparsed = parse_statements([first + ";" + second], dialect)
        assert len(reparsed) == 2
        assert reparsed[1].text.strip() == "SELECT 2"


def test_escaped_values_round_trip_through_postgresql(run_sql):
    """PostgreSQL parses 10,000 random values."""
    characters = "'\"\\;$-/*{}%aZ0 \n\té€𝄞"
    values = ["".join(secrets.choice(characters) for _ in range(1 + number % 12)) for number in range(10_000)]
    row = parse_statements(["('{{name}}', E'{{name}}')"], POSTGRESQL)[0]
    rows = run_sql("VALUES " + ",".join(row.fill({"name": value}) for value in values))
    assert rows == [(value, value) for value in values]


def test_scram_verifier_replaces_the_password_after_leading_comments():
    statements = parse_statements(["-- reports\n/* for x */ CREATE ROLE x PASSWORD '{{password}}'"], POSTGRESQL)
    (text,) = PLUGIN.fill(statements, {"password": "open"}, "SCRAM-SHA-256$1")
    assert text.endswith("PASSWORD 'SCRAM-SHA-256$1'")


def test_quotes_in_a_display_name_are_replaced_in_the_username():
    template = "{{.DisplayName}}-{{random 8}}"
    name, _ = generate_username(template, PLUGIN, """ann" '`\\$;@a.test""", "app", 0.0)
    assert name[:-9] == "ann_ _____@a.test"


def test_unterminated_comments_are_scanned_in_linear_time():
    """A quadratic scan of a few thousand would block the node for seconds."""
    text = "/* " * 20_000 + "{{name}}"
    assert fill_statements(text, name="a") == [text]


def test_schema_wide_grant_is_detected():
    assert is_schema_wide_grant("GRANT SELECT ON ALL TABLES IN SCHEMA public TO a")
    assert not is_schema_wide_grant("REVOKE SELECT ON ALL TABLES IN SCHEMA public FROM a")
    assert not is_schema_wide_grant("ON ALL a IN SCHEMA " * 20_000), "the search must take linear time"


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("DELETE FROM t WHERE u = '{{name}}'", "DELETE FROM t WHERE u = 'o''b'"),
        ("-- all workers\nDROP ROLE {{name}}", '-- all workers\nDROP ROLE "o\'b"'),
        ("SET ROLE shop; GRANT shop TO {{name}}", 'SET ROLE shop; GRANT shop TO "o\'b"'),
        ("user {{name}}", "user o'b"),
    ],
)
def test_values_are_quoted_in_sql_that_is_passed_to_a_function(body, expected):
    [statement] = parse_statements([f"SELECT run($q${body}$q$)"], POSTGRESQL)
    assert statement.fill({"name": "o'b"}) == f"SELECT run($q${expected}$q$)"
