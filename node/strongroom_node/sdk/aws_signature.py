"""AWS Signature Version 4 for extensions. The implementation is shared with the client."""

from strongroom_client.aws_signature import ALGORITHM, FORM, AWSKeys, sign_request

__all__ = ["ALGORITHM", "FORM", "AWSKeys", "sign_request", "signed"]

signed = sign_request
