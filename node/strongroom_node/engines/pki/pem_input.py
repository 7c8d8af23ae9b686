"""Read PEM from request fields, and explain the usual mistakes: a file name, or the wrong kind of file. No I/O.

No message repeats the value of a field, which may be a private key.
"""

import re
from collections.abc import Collection
from typing import Final

from strongroom_node.sdk.crypto.certificates import Block, parse_pem_blocks
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Request

CSR_LABELS: Final = ("CERTIFICATE REQUEST", "NEW CERTIFICATE REQUEST")
CERTIFICATE_LABELS: Final = ("CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE")
CRL_LABELS: Final = ("X509 CRL", "CRL")

_PEM_CHARACTERS_MIN: Final = 75
"""Vault's minimum. The BEGIN and END lines alone have 54 characters."""
_FILE_NAME: Final = re.compile(r"[\w.~/\\: -]{1,255}\.[A-Za-z][A-Za-z0-9]{1,3}|(?:\.{0,2}|~)(?:/[\w.-]{1,32}){1,8}")


def describe_label(label: str) -> str:
    """Describe what a PEM block with this label holds, or return "" for an unknown label."""
    if label == "ENCRYPTED PRIVATE KEY":
        return "a password-protected key"
    if label.endswith("PRIVATE KEY"):
        return "a private key"
    if label.endswith("PUBLIC KEY"):
        return "a public key"
    kinds = {CSR_LABELS: "a CSR", CERTIFICATE_LABELS: "a certificate", CRL_LABELS: "a CRL", ("PKCS7",): "a PKCS#7 file"}
    return next((description for labels, description in kinds.items() if label in labels), "")


def explain_missing_pem(text: str, field: str) -> str:
    """Explain why a field's value has no PEM block."""
    if _FILE_NAME.fullmatch(text.strip().removeprefix("@")):
        return f"the value looks like a file name: send the file's contents, with the CLI as {field}=@FILE"
    if "-----BEGIN " not in text:
        return f'{field} must be in PEM, which starts with "-----BEGIN"'
    if "\\n" in text:
        return f'{field} contains literal "\\n" sequences instead of line breaks'
    if "Proc-Type: 4,ENCRYPTED" in text:
        return f"{field} has a private key that is encrypted with a password"
    return f"{field} has a PEM block that is truncated, or is not base64"


def require_pem_block(text: str, field: str, labels: Collection[str], error: str) -> Block:
    """Return the first PEM block with one of the labels. Raises BadRequest with Vault's text `error` and the cause.

    If no block matches and the first block's label is unknown, that block is returned: Vault does not check labels.
    """
    try:
        blocks = parse_pem_blocks(text)
    except ValueError:
        blocks = []
    if not blocks:
        raise BadRequest(f"{error}: {explain_missing_pem(text, field)}")
    block = next((candidate for candidate in blocks if candidate.label in labels), blocks[0])
    if block.label not in labels and (description := describe_label(block.label)):
        raise BadRequest(f"{error}: {field} holds {description}, not {describe_label(next(iter(labels)))}")
    return block


def require_pem_field(request: Request, field: str, description: str) -> str:
    """Return a field that must hold PEM. Raises BadRequest if it obviously does not."""
    text = str(request.get(field, ""))
    if len(text) < _PEM_CHARACTERS_MIN:
        cause = [explain_missing_pem(text, field)] if text else []
        raise BadRequest(
            f"provided {description} was too short; perhaps a path was passed to the API rather than the contents of "
            "a PEM file",
            *cause,
        )
    if "-----BEGIN " not in text:
        raise BadRequest(f"provided {description} contains no PEM block: {explain_missing_pem(text, field)}")
    return text
