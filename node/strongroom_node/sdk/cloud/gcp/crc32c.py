"""CRC32C (RFC 3720, appendix B.4), with which Google's APIs detect corruption in transit."""

import google_crc32c

from strongroom_node.sdk.parsing.encoding import encode_base64


def compute_crc32c(content: bytes) -> int:
    """Return the checksum."""
    return int(google_crc32c.value(content))


def encode_with_checksum(name: str, content: bytes) -> dict[str, str]:
    """Return a field of a Cloud KMS request together with its checksum."""
    return {name: encode_base64(content), f"{name}Crc32c": str(compute_crc32c(content))}
