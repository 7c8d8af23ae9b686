"""Set up the default issuer of a PKI mount as a root, an intermediate or a cross-signed CA."""

from support.harness.mounted import Mounted

HIERARCHIES = ("root", "intermediate", "cross-signed")
"""Only a root's certificate has the same subject and issuer, so tests with a root alone miss a mix-up of the two."""
ROOT = {"common_name": "Test Root", "key_type": "ec", "ttl": "700h"}


async def create_issuer(write, hierarchy):
    """Create the default issuer, and return its certificate in PEM.

    `write(path, fields)` sends an update to the mount and returns the response's data. The parent of an intermediate
    or cross-signed CA stays in the mount.
    """
    if hierarchy == "root":
        return (await write("root/generate/internal", ROOT))["certificate"]
    await write("root/generate/internal", {**ROOT, "common_name": "Parent Root", "ttl": "701h"})
    if hierarchy == "intermediate":
        csr = await write("intermediate/generate/internal", {"common_name": "Test Intermediate", "key_type": "ec"})
        signed = await write("root/sign-intermediate", {"csr": csr["csr"], "ttl": ROOT["ttl"]})
    else:
        root = await write("root/generate/internal", ROOT)
        signed = await write("root/sign-self-issued", {"certificate": root["certificate"]})
    imported = await write("intermediate/set-signed", {"certificate": signed["certificate"]})
    await write("config/issuers", {"default": imported["imported_issuers"][0]})
    return signed["certificate"]


async def set_up_mount(mount: Mounted, hierarchy):
    """Create the default issuer of an in-process mount."""
    await create_issuer(lambda path, fields: mount.body("update", path, fields), hierarchy)
