import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_client.decoding import decode_document, decode_value

TEXT = 'path "a" {}\n# Grüße\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("text", [TEXT, TEXT.replace("\n", "\r\n"), TEXT.replace("\n", "\r\r\n"), "token\r"])
def test_utf8_document_is_decoded_with_or_without_a_byte_order_mark(encoding: str, text: str) -> None:
    assert decode_document(text.encode(encoding), "p.hcl") == text


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (TEXT.encode("latin-1"), "is not UTF-8: line 2 has another encoding; save it as UTF-8"),
        *(
            ("ab\n".encode(encoding), "is not UTF-8: it has NUL bytes, like UTF-16 or binary data; save it as UTF-8")
            for encoding in ("utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-be")
        ),
        (b"# a\rb\r", "has a CR without LF in line 1; save it with LF or CRLF line endings"),
        (b"a\r\n# b\rc\n", "has a CR without LF in line 2; save it with LF or CRLF line endings"),
        (b"a=1\x1a", "ends with Ctrl+Z, the end-of-file mark of DOS; remove that character"),
    ],
)
def test_decoding_error_names_the_cause_and_the_remedy(content: bytes, reason: str) -> None:
    with pytest.raises(ValueError, match=r"p\.hcl") as refused:
        decode_document(content, "p.hcl")
    assert str(refused.value) == f"p.hcl {reason}"


@given(st.binary(max_size=40))
def test_value_is_decoded_losslessly_if_it_is_utf8_and_rejected_otherwise(content: bytes) -> None:
    try:
        content.decode()
    except UnicodeDecodeError:
        with pytest.raises(ValueError, match="x is "):
            decode_value(content, "x")
    else:
        assert decode_value(content, "x").encode() == content
