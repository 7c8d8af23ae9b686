"""A transit mount that is asked in one line."""

import base64
from typing import Any

from support.harness.mounted import Mounted, json_of

from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.response import Response


class Transit(Mounted):
    """A mount that is asked in one line."""

    async def key(self, name: str = "k", **fields: Any) -> Any:
        """Make a key."""
        return await self.body("update", f"keys/{name}", fields)

    async def post(self, path: str, **fields: Any) -> Any:
        """What a POST is answered with."""
        return await self.body("update", path, fields)

    async def get(self, path: str, **fields: Any) -> Any:
        """What a GET is answered with."""
        return await self.body("read", path, fields)

    async def encrypt(self, plaintext: bytes, name: str = "k", **fields: Any) -> str:
        """A ciphertext."""
        answer = await self.post(f"encrypt/{name}", plaintext=b64(plaintext), **fields)
        return answer["ciphertext"]

    async def decrypt(self, ciphertext: str, name: str = "k", **fields: Any) -> bytes:
        """The plaintext."""
        answer = await self.post(f"decrypt/{name}", ciphertext=ciphertext, **fields)
        return base64.b64decode(answer["plaintext"])

    async def batch(self, path: str, items: list[Any], **fields: Any) -> tuple[Response, list[Any]]:
        """The answer to a batch, and its results."""
        response = await self.request("update", path, {"batch_input": items, **fields})
        return response, json_of(response)["batch_results"]

    async def expect_error(self, operation: str, path: str, **fields: Any) -> str:
        """What the caller of a refused request is told."""
        try:
            answer = await self.body(operation, path, fields)
        except RequestError as error:
            return "; ".join(error.messages) or type(error).__name__
        raise AssertionError(f"{operation} {path} was answered: {answer}")


def b64(raw: bytes) -> str:
    return base64.b64encode(raw).decode()
