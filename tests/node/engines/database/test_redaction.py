import pytest
from asyncpg.exceptions import InternalServerError
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.engines.database.plugins import postgresql
from strongroom_node.engines.database.plugins.port import StatementRejected, UserChange
from strongroom_node.engines.database.redaction import redact_message

WRITTEN = 'CREATE ROLE "" WITH LOGIN PASSWORD \'\'; GRANT readers TO ""'


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ('role "readers" does not exist', 'role "readers" does not exist'),
        ('role "v-app-1" already exists', 'role "v-app-1" already exists'),
        ('role "somebody" is in the way', 'role "[…]" is in the way'),
        ('syntax error at or near "\'s3cret-Password"', 'syntax error at or near "\'[…]"'),
        ('syntax error at or near "LOGIN"', 'syntax error at or near "LOGIN"'),
        ("Access denied for user 'other'@'host'", "Access denied for user '[…]'@'[…]'"),
    ],
)
def test_text_quoted_in_an_error_is_redacted_unless_it_is_the_username_or_in_the_sql_template(message, expected):
    assert redact_message(message, WRITTEN, ["v-app-1"], ["s3cret-Password"]) == expected


def test_statement_quoted_in_an_error_message_is_truncated_at_the_first_substituted_value():
    message = "You have an error; check the manual near 'IDENTIFIEDD BY 's3cret-Pass' at line 1"
    written = "CREATE USER ''@'%' IDENTIFIEDD BY ''"
    assert redact_message(message, written, [], ["s3cret-Password"]).startswith(
        "You have an error; check the manual near 'IDENTIFIEDD BY '[…]"
    )
    assert "s3" not in redact_message(message, written, [], ["s3cret-Password"])


@pytest.mark.integration
@given(st.text(st.sampled_from("abcXYZ019-'\"\\ "), min_size=6, max_size=20), st.integers(0, 60))
def test_no_six_character_fragment_of_a_password_survives_redaction(password, cut):
    written = "CREATE USER ''@'%' IDENTIFIED BY ''"
    statement = f"IDENTIFIED BY '{password}' REQUIRE SSL"
    for message in (
        f"near '{statement[:cut]}' at line 1",
        f'syntax error at or near "{password}"',
        f"what is '{password}'?",
    ):
        redacted = redact_message(message, written, [], [password])
        fragments = {password[at : at + 6] for at in range(len(password) - 5)}
        assert not [
            fragment for fragment in fragments if fragment in redacted and fragment not in message.replace(password, "")
        ]


def test_oversized_message_is_fully_redacted():
    assert redact_message(' "a' * 100_000, WRITTEN, [], []) == "[…]"


def test_error_includes_a_hint_if_the_server_rejects_scram_verifiers():
    error = InternalServerError.new({"C": "XX000", "M": "Neon only supports being given plaintext passwords"})
    with pytest.raises(StatementRejected, match="set password_authentication=password"), postgresql._translate_errors():
        raise error


def test_missing_privilege_error_includes_the_detail_from_the_server():
    detail = 'Only roles with the ADMIN option on role "readers" may grant this role.'
    error = InternalServerError.new({"C": "42501", "M": "permission denied", "D": detail})
    with (
        pytest.raises(StatementRejected, match=detail),
        postgresql._translate_errors(UserChange("app", original_text=WRITTEN)),
    ):
        raise error
