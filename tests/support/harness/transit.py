"""Shorthand requests to an in-process transit mount."""

import base64
from typing import Any

from support.harness.mounted import Mounted, json_of

from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.response import Response


class Transit(Mounted):
    """A transit mount with one method for each common request."""

    async def key(self, name: str = "k", **fields: Any) -> Any:
        """Create a key."""
        return await self.body("update", f"keys/{name}", fields)

    async def post(self, path: str, **fields: Any) -> Any:
        """Send a POST, and return the response data."""
        return await self.body("update", path, fields)

    async def get(self, path: str, **fields: Any) -> Any:
        """Send a GET, and return the response data."""
        return await self.body("read", path, fields)

    async def encrypt(self, plaintext: bytes, name: str = "k", **fields: Any) -> str:
        """Encrypt, and return the ciphertext."""
        response = await self.post(f"encrypt/{name}", plaintext=b64(plaintext), **fields)
        return response["ciphertext"]

    async def decrypt(self, ciphertext: str, name: str = "k", **fields: Any) -> bytes:
        """Decrypt, and return the plaintext."""
        response = await self.post(f"decrypt/{name}", ciphertext=ciphertext, **fields)
        return base64.b64decode(response["plaintext"])

    async def batch(self, path: str, items: list[Any], **fields: Any) -> tuple[Response, list[Any]]:
        """Send a batch, and return the response and its results."""
        response = await self.request("update", path, {"batch_input": items, **fields})
        return response, json_of(response)["batch_results"]

    async def expect_error(self, operation: str, path: str, **fields: Any) -> str:
        """Return the error message of a rejected request."""
        try:
            response = await self.body(operation, path, fields)
        except RequestError as error:
            return "; ".join(error.messages) or type(error).__name__
        raise AssertionError(f"{operation} {path} was answered: {response}")


def b64(raw: bytes) -> str:
    return base64.b64encode(raw).decode()
