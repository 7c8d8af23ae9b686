import pytest

from strongroom_node.sdk.errors import UnsupportedPath
from strongroom_node.sdk.names.validation import NAME_CHARACTERS_MAX, is_normalized_username, validate_name


@pytest.mark.parametrize("name", ["a", "_", "team-a.1", "A", "a" * NAME_CHARACTERS_MAX])
def test_valid_name_is_accepted(name):
    assert validate_name(name) == name


@pytest.mark.parametrize(
    "name", ["", "-a", "a.", "..", "a/b", "a+b", "a*", "a b", "a\n", "ä", "a\0", "a" * (NAME_CHARACTERS_MAX + 1)]
)
def test_name_with_traversal_or_glob_characters_is_rejected(name):
    with pytest.raises(UnsupportedPath):
        validate_name(name)


@pytest.mark.parametrize("name", ["ann", "Ann Lee", "jos\u00e9", "\u5c71\u7530"])
def test_is_normalized_username_accepts_ordinary_personal_names(name):
    assert is_normalized_username(name)


@pytest.mark.parametrize("character", ["\u034f", "\u1806", "\u180b", "\u200b", "\ufe0f", "\ufffc", " ", "\0"])
def test_username_with_a_character_that_ldap_directories_ignore_is_not_normalized(character):
    assert not is_normalized_username(f"ann{character}")
