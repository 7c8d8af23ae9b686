"""QR codes."""

import hashlib
import json
import struct
import zlib
from pathlib import Path

import pytest

from strongroom_node.sdk.crypto import qr

VECTORS = json.loads((Path(__file__).parents[3] / "vectors" / "qr.json").read_text())["cases"]


@pytest.mark.parametrize("case", VECTORS, ids=lambda case: str(len(case["text"])))
def test_qr_code_matches_a_reference_encoder(case):
    """Any mask is valid: encoders score masks differently, and readers accept all of them."""
    digest = hashlib.sha256(b"".join(qr.encode(case["text"]))).hexdigest()[:16]
    assert digest in case["masks"]


def decode_pixels(png):
    """Return the rows of one of our PNG images, with 1 for a dark pixel."""
    width, height, depth, palette = struct.unpack(">IIBB", png[16:26])
    assert (depth, palette) == (1, 3)
    body = png[png.index(b"IDAT") + 4 :]
    lines, size = zlib.decompress(body), 1 + (width + 7) // 8
    rows = [lines[at : at + size] for at in range(0, len(lines), size)]
    assert len(rows) == height
    return [f"{int.from_bytes(row[1:], 'big'):0{8 * size - 8}b}"[:width] for row in rows]


def test_png_has_the_requested_size_and_a_centered_code():
    code = qr.encode("otpauth://")
    rows = decode_pixels(qr.render_png("otpauth://", 100))
    assert {len(rows), *map(len, rows)} == {100}
    scale, margin = 3, 18  # (100 - 21 * 3) // 2
    assert [[int(rows[margin + y * scale][margin + x * scale]) for x in range(21)] for y in range(21)] == [
        list(row) for row in code
    ]
    assert not any("1" in row for row in (*rows[:margin], *rows[margin + 63 :]))


def test_text_length_and_image_size_are_limited():
    with pytest.raises(qr.QRCapacityExceeded, match=r"too long for a QR code: .* limit 666"):
        qr.encode("x" * 667)
    for size in (-1, 1, 28, qr.PIXELS_MAX + 1):
        with pytest.raises(qr.QRCapacityExceeded, match="between 29 and 2048"):
            qr.render_png("x", size)
    assert len(decode_pixels(qr.render_png("x", 29))) == 29
