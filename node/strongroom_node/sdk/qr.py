"""QR codes (ISO/IEC 18004) as PNG images, for the `otpauth://` URLs that authenticator apps scan.

Byte mode, error correction level M (15 % of a code may be unreadable), versions 1 to 20.
"""

import re
import struct
import zlib
from collections.abc import Callable, Iterator
from functools import cache
from itertools import pairwise
from typing import Final

QUIET_MODULES: Final = 4
"""Width of the quiet zone that a scanner needs on every side, in modules (section 5.3.8)."""

PIXELS_MAX: Final = 2048
"""Per side, enough for a poster. Rendering that size takes 10 ms."""

_BLOCKS: Final = (1, 1, 1, 2, 2, 4, 4, 4, 5, 5, 5, 8, 9, 9, 10, 10, 11, 13, 14, 16)
_CORRECTIONS: Final = (10, 16, 26, 18, 24, 16, 18, 22, 22, 26, 30, 22, 22, 24, 24, 28, 28, 26, 26, 26)
"""The number of blocks of each version at level M, and the error correction bytes per block (table 9)."""

_LEVEL_M: Final = 0b00
_BYTE_MODE: Final = 0b0100
_FILLERS: Final = b"\xec\x11"

_MASKS: Final[tuple[Callable[[int, int], bool], ...]] = (
    lambda y, x: (y + x) % 2 == 0,
    lambda y, _: y % 2 == 0,
    lambda _, x: x % 3 == 0,
    lambda y, x: (y + x) % 3 == 0,
    lambda y, x: (y // 2 + x // 3) % 2 == 0,
    lambda y, x: y * x % 2 + y * x % 3 == 0,
    lambda y, x: (y * x % 2 + y * x % 3) % 2 == 0,
    lambda y, x: ((y + x) % 2 + y * x % 3) % 2 == 0,
)

Rows = list[bytearray]
"""A square of modules, 1 for a dark one."""

Put = Callable[[int, int, bool], None]
"""Sets the module at y and x."""


class QRImpossible(ValueError):
    """The text is too long, or the image is too small for it. The message states the limits."""


def png(text: str, pixels: int) -> bytes:
    """Render a text as a square PNG with `pixels` per side. Takes about 20 ms. Raises QRImpossible."""
    rows = encode(text)
    size = len(rows) + 2 * QUIET_MODULES
    if not size <= pixels <= PIXELS_MAX:
        raise QRImpossible(f"an image of this code has between {size} and {PIXELS_MAX} pixels a side")
    scale = pixels // size
    before = (pixels - len(rows) * scale) // 2
    blank = bytes(1 + (pixels + 7) // 8)  # each scanline starts with its filter type, 0
    lines = [blank] * before
    for row in rows:
        dark = "".join("1" * scale if module else "0" * scale for module in row)
        bits = ("0" * before + dark).ljust(8 * (len(blank) - 1), "0")
        lines += [b"\0" + int(bits, 2).to_bytes(len(blank) - 1, "big")] * scale
    lines += [blank] * (pixels - len(lines))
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
    """Return the modules of the smallest QR code that holds the text. Raises QRImpossible."""
    data = text.encode()
    version = _select_version(len(data))
    codewords = _interleave_blocks(_encode_data(data, version), version)
    rows, fixed = _draw_function_patterns(version)
    bits = (byte >> shift & 1 for byte in codewords for shift in range(7, -1, -1))
    for (y, x), bit in zip(
        _iterate_data_modules(fixed), bits, strict=False
    ):  # up to 7 modules are left over, and light
        rows[y][x] = bit
    return min((_apply_mask(rows, fixed, number) for number in range(len(_MASKS))), key=_compute_penalty)


# --- codewords


@cache
def _compute_data_capacity(version: int) -> int:
    """Return the bytes available for mode, length and data, excluding function patterns and error correction."""
    _, fixed = _draw_function_patterns(version)
    return sum(row.count(0) for row in fixed) // 8 - _BLOCKS[version - 1] * _CORRECTIONS[version - 1]


def _get_length_field_bytes(version: int) -> int:
    return 1 if version < 10 else 2


def _select_version(length: int) -> int:
    for version in range(1, len(_BLOCKS) + 1):
        if 1 + _get_length_field_bytes(version) + length <= _compute_data_capacity(version):
            return version
    raise QRImpossible(f"a QR code holds {_compute_data_capacity(len(_BLOCKS)) - 3} bytes here; the text has {length}")


def _encode_data(data: bytes, version: int) -> bytes:
    """Encode the mode (4 bits), length, data, terminator (4 zero bits) and padding."""
    size, count_bytes = _compute_data_capacity(version), _get_length_field_bytes(version)
    bits = (_BYTE_MODE << 8 * count_bytes | len(data)) << 8 * len(data) | int.from_bytes(data, "big")
    begun = (bits << 4).to_bytes(1 + count_bytes + len(data), "big")
    return begun + (_FILLERS * size)[: size - len(begun)]


def _interleave_blocks(data: bytes, version: int) -> bytes:
    """Split the data into blocks, compute their error correction bytes, and interleave the blocks byte by byte."""
    count, corrections = _BLOCKS[version - 1], _CORRECTIONS[version - 1]
    short, longer = divmod(len(data), count)
    blocks, at = [], 0
    for number in range(count):
        size = short + (number >= count - longer)
        blocks.append(data[at : at + size])
        at += size
    checks = [_compute_error_correction(block, corrections) for block in blocks]
    mixed = bytearray(block[at] for at in range(short + 1) for block in blocks if at < len(block))
    mixed += bytes(check[at] for at in range(corrections) for check in checks)
    return bytes(mixed)


def _multiply_gf256(left: int, right: int) -> int:
    """Multiply in GF(256) modulo x^8 + x^4 + x^3 + x^2 + 1."""
    product = 0
    while right:
        product ^= left if right & 1 else 0
        left = left << 1 ^ (0x11D if left & 0x80 else 0)
        right >>= 1
    return product


@cache
def _build_generator(degree: int) -> bytes:
    """Return the coefficients of (x - 1)(x - 2)(x - 4)..., without the leading 1."""
    found, root = [1], 1
    for _ in range(degree):
        found = [left ^ _multiply_gf256(right, root) for left, right in zip([*found, 0], [0, *found], strict=True)]
        root = _multiply_gf256(root, 2)
    return bytes(found[1:])


def _compute_error_correction(block: bytes, count: int) -> bytes:
    """Return the Reed-Solomon bytes: the remainder of the block divided by the generator polynomial."""
    rest = bytearray(count)
    generator = _build_generator(count)
    for byte in block:
        factor = byte ^ rest[0]
        rest = rest[1:] + b"\0"
        for at, coefficient in enumerate(generator):
            rest[at] ^= _multiply_gf256(coefficient, factor)
    return bytes(rest)


# --- modules


def _draw_function_patterns(version: int) -> tuple[Rows, Rows]:
    """Return an empty code with its function patterns, and a map of the modules that they occupy."""
    size = 17 + 4 * version
    rows, fixed = [bytearray(size) for _ in range(size)], [bytearray(size) for _ in range(size)]

    def put(y: int, x: int, dark: bool) -> None:
        if 0 <= y < size and 0 <= x < size:
            rows[y][x], fixed[y][x] = dark, 1

    for at in range(size):  # timing
        put(6, at, at % 2 == 0)
        put(at, 6, at % 2 == 0)
    for y, x in ((3, 3), (3, size - 4), (size - 4, 3)):  # finder patterns and their separators
        _put_rings(put, y, x, (True, True, False, True, False))
    centres = _list_alignment_centers(version)
    for y, x in {(y, x) for y in centres for x in centres} - {(6, 6), (6, size - 7), (size - 7, 6)}:
        _put_rings(put, y, x, (True, False, True))
    _put_format(put, size, 0)
    if version >= 7:
        information = _append_bch_code(version, 12, 0x1F25)
        for number in range(18):
            dark = bool(information >> number & 1)
            put(number // 3, size - 11 + number % 3, dark)
            put(size - 11 + number % 3, number // 3, dark)
    return rows, fixed


def _put_rings(put: Put, y: int, x: int, rings: tuple[bool, ...]) -> None:
    """Draw concentric squares around a center, innermost first. True means dark."""
    across = range(1 - len(rings), len(rings))
    for dy in across:
        for dx in across:
            put(y + dy, x + dx, rings[max(abs(dy), abs(dx))])


def _list_alignment_centers(version: int) -> list[int]:
    """Return the coordinates of the alignment pattern centers, which apply to both axes (annex E)."""
    if version == 1:
        return []
    size, gaps = 17 + 4 * version, version // 7 + 1
    step = -(-(size - 13) // (2 * gaps)) * 2
    return [6, *(size - 7 - step * number for number in range(gaps - 1, -1, -1))]


def _append_bch_code(value: int, check_bits: int, polynomial: int) -> int:
    """Return the value followed by its BCH code."""
    rest = value << check_bits
    while rest.bit_length() > check_bits:
        rest ^= polynomial << rest.bit_length() - check_bits - 1
    return value << check_bits | rest


def _put_format(put: Put, size: int, mask: int) -> None:
    """Draw both copies of the format information (level and mask), and the module that is always dark."""
    information = _append_bch_code(_LEVEL_M << 3 | mask, 10, 0x537) ^ 0x5412
    around = (*range(6), 7, 8)
    for number in range(15):
        dark = bool(information >> number & 1)
        if number < 8:
            put(around[number], 8, dark)
            put(8, size - 1 - number, dark)
        else:
            put(8, around[14 - number], dark)
            put(size - 15 + number, 8, dark)
    put(size - 8, 8, True)


def _iterate_data_modules(fixed: Rows) -> Iterator[tuple[int, int]]:
    """Yield the free modules in data order: column pairs from the right, alternately upward and downward."""
    size = len(fixed)
    rights = [*range(size - 1, 6, -2), *range(5, 0, -2)]
    for number, right in enumerate(rights):
        for y in range(size) if number % 2 else range(size - 1, -1, -1):
            for x in (right, right - 1):
                if not fixed[y][x]:
                    yield y, x


def _apply_mask(rows: Rows, fixed: Rows, number: int) -> Rows:
    """Return the code with a mask applied to its data and recorded in its format information."""
    mask, size = _MASKS[number], len(rows)
    masked = [
        bytearray(bit ^ (not taken and mask(y, x)) for x, (bit, taken) in enumerate(zip(row, takens, strict=True)))
        for y, (row, takens) in enumerate(zip(rows, fixed, strict=True))
    ]

    def put(y: int, x: int, dark: bool) -> None:
        masked[y][x] = dark

    _put_format(put, size, number)
    return masked


_RUN: Final = re.compile(rb"\0{5,}|\x01{5,}")
_LIKE_FINDER: Final = re.compile(rb"(?=\0{4}\x01\0\x01{3}\0\x01|\x01\0\x01{3}\0\x01\0{4})")


def _compute_penalty(rows: Rows) -> int:
    """Score how hard a code is to scan (section 7.8.3): long runs, squares, false finders, dark/light imbalance."""
    size = len(rows)
    total = 0
    for line in (*rows, *(bytearray(column) for column in zip(*rows, strict=True))):
        total += sum(len(run[0]) - 2 for run in _RUN.finditer(line))
        total += 40 * sum(1 for _ in _LIKE_FINDER.finditer(line))
    for above, below in pairwise(rows):
        total += 3 * sum(above[x] == above[x + 1] == below[x] == below[x + 1] for x in range(size - 1))
    dark = sum(map(sum, rows))
    return total + 10 * (abs(20 * dark - 10 * size * size) // (size * size))
