"""Reject certificates for a connection that does not use TLS, because their author believes that it is encrypted."""

from strongroom_node.sdk.errors import BadRequest


def is_pem(text: str) -> bool:
    """Return whether a field has PEM content, and not a placeholder such as the "0" that Terraform sends."""
    return "-----BEGIN " in text


def reject_certificates_without_tls(remedy: str, **certificates: str) -> None:
    """Raise BadRequest if one of these fields of a plaintext connection is set. `remedy` says how to enable TLS."""
    if names := " and ".join(name for name, text in certificates.items() if is_pem(text)):
        raise BadRequest(
            f"{names} cannot apply, because the connection is not encrypted: {remedy}, "
            f"or clear {names} to connect in plaintext"
        )
