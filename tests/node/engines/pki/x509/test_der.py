"""DER encoding of primitive values."""

from cryptography.hazmat import asn1
from hypothesis import example, given
from hypothesis import strategies as st

from strongroom_node.engines.pki.x509 import der

LENGTH_BOUNDARIES = st.builds(
    lambda sign, bits, offset: sign * 2**bits + offset,
    st.sampled_from([-1, 1]),
    st.integers(0, 2048),
    st.integers(-1, 1),
)


@given(st.integers() | LENGTH_BOUNDARIES)
@example(-128)
@example(-32768)
@example(0)
@example(128)
def test_integer_encoding_matches_the_reference(number):
    assert der.encode_integer(number) == asn1.encode_der(number)
