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
def test_codes_are_those_of_another_encoder(case):
    """Whichever mask was chosen: encoders rate them differently, and readers take all."""
    found = hashlib.sha256(b"".join(qr.encode(case["text"]))).hexdigest()[:16]
    assert found in case["masks"]


def pixels(png):
    """Rows of a picture of ours, 1 for dark."""
    width, height, depth, palette = struct.unpack(">IIBB", png[16:26])
    assert (depth, palette) == (1, 3)
    body = png[png.index(b"IDAT") + 4 :]
    lines, size = zlib.decompress(body), 1 + (width + 7) // 8
    rows = [lines[at : at + size] for at in range(0, len(lines), size)]
    assert len(rows) == height
    return [f"{int.from_bytes(row[1:], 'big'):0{8 * size - 8}b}"[:width] for row in rows]


def test_a_picture_has_the_size_asked_for_and_the_code_in_the_middle():
    code = qr.encode("otpauth://")
    rows = pixels(qr.png("otpauth://", 100))
    assert {len(rows), *map(len, rows)} == {100}
    scale, before = 3, 18  # (100 - 21 * 3) // 2
    assert [[int(rows[before + y * scale][before + x * scale]) for x in range(21)] for y in range(21)] == [
        list(row) for row in code
    ]
    assert not any("1" in row for row in (*rows[:before], *rows[before + 63 :]))


def test_bounds():
    with pytest.raises(qr.QRImpossible, match="holds 666 bytes"):
        qr.encode("x" * 667)
    for size in (-1, 1, 28, qr.PIXELS_MAX + 1):
        with pytest.raises(qr.QRImpossible, match="between 29 and 2048"):
            qr.png("x", size)
    assert len(pixels(qr.png("x", 29))) == 29
