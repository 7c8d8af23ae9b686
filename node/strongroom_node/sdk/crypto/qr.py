"""QR codes (ISO/IEC 18004) as PNG images, for the `otpauth://` URLs that authenticator apps scan.

Byte mode, error correction level M (15 % of a code may be unreadable), versions 1 to 20. segno encodes the
text. The image is drawn here, because Vault returns exactly the requested size and segno scales by whole modules only.
"""

import struct
import zlib
from typing import Final

QUIET_MODULES: Final = 4
"""Width of the quiet zone that a scanner needs on every side, in modules (section 5.3.8)."""

PIXELS_MAX: Final = 2048
"""The maximum width and height of an image, which is enough for a poster. Rendering that size takes 10 ms."""

TEXT_BYTES_MAX: Final = 666
"""The capacity of version 20 at level M. Phones cannot scan a denser code from a screen."""

Rows = list[bytearray]
"""A square of modules, 1 for a dark one."""


class QRCapacityExceeded(ValueError):
    """The text is too long, or the image is too small for it. The message states the limits."""


def render_png(text: str, pixels: int) -> bytes:
    """Render a text as a square PNG with `pixels` per side. Raises QRCapacityExceeded."""
    rows = encode(text)
    size = len(rows) + 2 * QUIET_MODULES
    if not size <= pixels <= PIXELS_MAX:
        raise QRCapacityExceeded(f"the size of this QR code must be between {size} and {PIXELS_MAX} pixels")
    scale = pixels // size
    margin = (pixels - len(rows) * scale) // 2
    blank_scanline = bytes(1 + (pixels + 7) // 8)  # each scanline starts with its filter type, 0
    lines = [blank_scanline] * margin
    for row in rows:
        row_bits = "".join("1" * scale if module else "0" * scale for module in row)
        bits = ("0" * margin + row_bits).ljust(8 * (len(blank_scanline) - 1), "0")
        lines += [b"\0" + int(bits, 2).to_bytes(len(blank_scanline) - 1, "big")] * scale
    lines += [blank_scanline] * (pixels - len(lines))
    # One bit per pixel, with a palette in which 0 is light.
    header = struct.pack(">IIBBBBB", pixels, pixels, 1, 3, 0, 0, 0)
    chunks = (
        (b"IHDR", header),
        (b"PLTE", b"\xff\xff\xff\0\0\0"),
        (b"IDAT", zlib.compress(b"".join(lines))),
        (b"IEND", b""),
    )
    return b"\x89PNG\r\n\x1a\n" + b"".join(
        struct.pack(">I", len(body)) + name + body + struct.pack(">I", zlib.crc32(name + body)) for name, body in chunks
    )


def encode(text: str) -> Rows:
    """Return the modules of the smallest QR code that holds the text. Raises QRCapacityExceeded."""
    import segno  # noqa: PLC0415 -- few nodes need it, and it would slow every start

    data = text.encode()
    if len(data) > TEXT_BYTES_MAX:
        raise QRCapacityExceeded(f"the text is too long for a QR code: {len(data)} bytes, limit {TEXT_BYTES_MAX}")
    return list(segno.make_qr(data, error="M", mode="byte", boost_error=False).matrix)
