"""Sets of fake KMS seals, and the key ceremonies that tests of several seals and of recovery unseal share."""

from strongroom_node.seals.seal_set import NamedSeal, SealSet
from strongroom_storage.seal.errors import SealUnavailable

UNREACHABLE = SealUnavailable("connection refused")


def combine_seals(*services):
    """Return a set with one seal for each FakeKMS, under that KMS's name."""
    return SealSet([NamedSeal(service.name, service.seal()) for service in services])


async def run_rekey(harness, path="rekey", **fields):
    """Run a rekey with the first two of the harness's recovery keys, and return the last response."""
    status = await harness.request("PUT", f"{path}/init", {"secret_shares": 3, "secret_threshold": 2, **fields})
    for key in harness.keys[:2]:
        response = await harness.request("PUT", f"{path}/update", {"key": key, "nonce": status["nonce"]})
    return response


async def run_seal_change(harness, seal=None, **options):
    """Change to `seal`, or to the seals in use, and return the last status with its warnings."""
    change = harness.seal_manager.seal_change
    if seal is not None:
        harness.seal_manager.stage_seal(seal)
    nonce = (await change.start(**options))["nonce"]
    return [await change.submit_share(bytes.fromhex(key), nonce) for key in harness.keys[:2]][-1]
