"""LDIF as people and tools write it."""

import base64
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.ldap.connection import Modification, ModifyOperation
from strongroom_node.sdk.ldap.ldif import AddRecord, DeleteRecord, LDIFInvalid, ModifyRecord, parse_ldif

TEXT = """version: 1
# a comment
 that continues
dn: cn=Zoë,
 dc=org
objectClass: top
OBJECTCLASS: person
photo::AAEC
description:

dn:: Y249Zw==
changetype: Modify
add: member
member: cn=a
Member: cn=b
-
delete: mail
-
replace: sn
sn: x: y

\x20\x20
dn: cn=old
changetype: delete
"""


@pytest.mark.parametrize("text", [TEXT, "\ufeff" + TEXT.replace("\n", "\r\n"), f"\n\n{TEXT.strip()}"], ids="abc")
def test_all_record_types_are_parsed(text):
    assert parse_ldif(text) == [
        AddRecord("cn=Zoë,dc=org", {"objectClass": [b"top", b"person"], "photo": [b"\0\1\2"], "description": [b""]}),
        ModifyRecord(
            "cn=g",
            (
                Modification(ModifyOperation.ADD, "member", (b"cn=a", b"cn=b")),
                Modification(ModifyOperation.DELETE, "mail"),
                Modification(ModifyOperation.REPLACE, "sn", (b"x: y",)),
            ),
        ),
        DeleteRecord("cn=old"),
    ]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("s3cret", "line 1: expected"),
        ("cn: s3cret", "line 1: a record must start"),
        ("dn: a\n\n", "line 1: a record of changetype add must have"),
        ("dn: a\nphoto:< file:///s3cret", "line 2: values from URLs"),
        ("dn: a\npw:: s3cret!", "line 2: expected UTF-8"),
        ("dn:: /w==\ncn: a", "line 1: the DN"),
        ("dn: a\ncontrol: 1.2", "line 2: controls"),
        ("dn: a\nchangetype: modrdn\nnewrdn: s3cret", "line 2: changetype must"),
        ("dn: a\ncn: a\ndn: s3cret\ncn: b", "line 3: records must be separated by an empty line"),
        ("dn: a\nchangetype: delete\ncn: s3cret", "line 1: a record of changetype delete must not have"),
        ("dn: a\nchangetype: modify\npw: s3cret", "line 3: expected"),
        ("dn: a\nchangetype: modify\nadd: cn\npw: s3cret", "line 4: expected a value"),
        ("dn: a\ncn: a\n-\nsn: b", 'line 3: "-"'),
    ],
)
def test_ldif_error_includes_the_line_number_and_omits_the_value(text, message):
    with pytest.raises(LDIFInvalid, match=message) as error:
        parse_ldif(text)
    assert "s3cret" not in str(error.value)


@given(st.lists(st.binary(), min_size=1), st.integers(1, 80))
def test_any_value_survives_base64_and_folding(values, width):
    lines = ["dn: cn=a", *(f"v:: {base64.b64encode(value).decode()}" for value in values)]
    folded = ["\n ".join([line[:5], *(line[at : at + width] for at in range(5, len(line), width))]) for line in lines]
    assert parse_ldif("\n".join(folded)) == [AddRecord("cn=a", {"v": values})]


@given(st.lists(st.sampled_from(["dn", ":", "::", " ", "\n", "-", "changetype: modify\n", "add", "/w==", "é", "#"])))
def test_arbitrary_text_raises_only_ldif_invalid(tokens):
    with suppress(LDIFInvalid):
        assert all(record.dn for record in parse_ldif("dn: a\n" + "".join(tokens)))
