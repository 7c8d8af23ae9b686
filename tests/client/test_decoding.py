import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_client.decoding import decode_document, decode_value

TEXT = 'path "a" {}\n# Grüße\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
def test_document_is_decoded_according_to_its_byte_order_mark(encoding: str) -> None:
    assert decode_document(TEXT.encode(encoding), "p.hcl") == TEXT
    assert decode_document("\ufeffa".encode("utf-16-be"), "p.hcl") == "a"
    assert decode_document(TEXT.replace("\n", "\r").encode(encoding), "p.hcl") == TEXT


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (TEXT.encode("latin-1"), "p.hcl is not UTF-8: line 2 has the byte 0xfc"),
        ("ab\n".encode("utf-16-le"), "p.hcl is not UTF-8 text: line 1 contains a NUL byte"),
        (b"\xff\xfea", "p.hcl is not UTF-16: line 1 has the byte 0x61"),
    ],
)
def test_decoding_error_names_the_cause_and_the_line(content: bytes, reason: str) -> None:
    with pytest.raises(ValueError, match=r"p\.hcl") as refused:
        decode_document(content, "p.hcl")
    assert str(refused.value) == reason


@given(st.binary(max_size=40))
def test_value_is_decoded_losslessly_if_it_is_utf8_and_rejected_otherwise(content: bytes) -> None:
    try:
        content.decode()
    except UnicodeDecodeError:
        with pytest.raises(ValueError, match="x is "):
            decode_value(content, "x")
    else:
        assert decode_value(content, "x").encode() == content
