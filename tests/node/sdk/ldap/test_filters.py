"""LDAP filter encoding, compared with another library, and the escaping of user input."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.ldap.filters import FilterInvalid, encode, escape, fill

# Generated with ldap3 2.9.1, which also encodes `dnAttributes` when it has its default of false: 840100.
VECTORS = {
    "(cn=ann)": "a3090402636e0403616e6e",
    "(cn=*)": "8702636e",
    "(cn=a*)": "a4090402636e3003800161",
    "(cn=*a*b*)": "a40c0402636e3006810161810162",
    "(cn=a*b)": "a40c0402636e3006800161820162",
    "(cn=*b)": "a4090402636e3003820162",
    "(&(objectClass=person)(|(uid=a)(mail=a@b.c))(!(cn=x)))": "a03da315040b6f626a656374436c6173730406706572736f6ea119a3080403756964040161a30d04046d61696c04056140622e63a209a3070402636e040178",
    "(cn=\\2a\\28x\\29\\5c\\00)": "a30c0402636e04062a2878295c00",
    "(uidNumber>=5)": "a50e04097569644e756d626572040135",
    "(uidNumber<=5)": "a60e04097569644e756d626572040135",
    "(cn~=ann)": "a8090402636e0403616e6e",
    "(memberOf:1.2.840.113556.1.4.1941:=cn=x,dc=y)": "a92e8117312e322e3834302e3131333535362e312e342e3139343182086d656d6265724f668309636e3d782c64633d79",
    "(ou:dn:=People)": "a90f82026f75830650656f706c658401ff",
    "(cn:dn:2.4.6.8.10:=x)": "a916810a322e342e362e382e31308202636e8301788401ff",
    "(userAccountControl:1.2.840.113556.1.4.803:=2)": "a92f8116312e322e3834302e3131333535362e312e342e3830338212757365724163636f756e74436f6e74726f6c830132",
    "(cn;lang-de=Ä)": "a310040a636e3b6c616e672d64650402c384",
    "(cn=a b=c)": "a30b0402636e04056120623d63",
}


@pytest.mark.parametrize("text", VECTORS)
def test_filter_encoding_matches_ldap3(text):
    assert encode(text) == bytes.fromhex(VECTORS[text])


@pytest.mark.parametrize(
    "text",
    [
        "",
        "cn=ann",
        "((cn=ann))",
        "(cn=ann",
        "(cn=ann))",
        "(cn=ann)(cn=bob)",
        "(&(cn=ann)cn=bob)",
        "(cn=(ann))",
        "(cn=\\2)",
        "(cn=\\zz)",
        "(=x)",
        "(cn)",
        "(:=x)",
        "(!)",
        "()",
        "(" * 9000,
        "(!" * 40 + "(cn=a)" + ")" * 40,
        "(cn=" + "a" * 9000 + ")",
    ],
)
def test_malformed_filter_is_rejected(text):
    with pytest.raises(FilterInvalid):
        encode(text)


@pytest.mark.integration
@given(st.text(max_size=20))
def test_username_cannot_inject_filter_syntax(name):
    """Any input must be encoded as exactly one value."""
    encoded = encode(
        fill("(&(objectClass=person)({{.UserAttr}}={{ .Username }}))", {"UserAttr": "cn", "Username": name})
    )
    value = name.encode("utf-8", "replace")
    assert encoded == encode("(&(objectClass=person)(cn=X))")[:-1].replace(b"X", b"") + value or value in encoded
    assert encoded.count(b"\xa3") - value.count(b"\xa3") == 2
    assert not set(escape(name)) & set('()*,+"<>;=# ')


def test_template_escapes_its_values_and_rejects_unknown_fields():
    values = {"UserDN": "cn=a,dc=b", "Username": "a*)(cn=*"}
    assert fill("({{.UserDN}}|{{- .Username -}})", values) == "(cn\\3da\\2cdc\\3db|a\\2a\\29\\28cn\\3d\\2a)"
    for wrong in ("({{.Password}})", "({{if .Username}}x)", "({{upper .Username}})", "{{range 100000}}{{end}}"):
        with pytest.raises(FilterInvalid, match="the available fields are UserDN, Username"):
            fill(wrong, values)


def test_filter_template_supports_conditionals_as_in_vault():
    template = '{{ if eq .Username "root" }}(uid=0){{ else }}(cn= {{- printf "%s*" .Username }}){{ end }}'
    assert [fill(template, {"Username": name}) for name in ("root", "a)%s")] == ["(uid=0)", "(cn=a\\29\\25s*)"]


def test_filter_templates_of_earlier_releases_still_work_even_if_go_rejects_them():
    assert fill("(|(a={{Username}})(b={{-.Username-}})(c={{))", {"Username": "*"}) == "(|(a=\\2a)(b=\\2a)(c={{))"


@pytest.mark.parametrize("text", ["{{" + " " * 100_000, "{{a" * 100_000])
def test_unterminated_template_is_scanned_in_linear_time(text):
    """A quadratic scan of even a short template would block the node for minutes."""
    assert fill(text, {}) == text
