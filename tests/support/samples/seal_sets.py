"""Sets of fake KMS seals, and the key ceremonies that tests of several seals and of recovery unseal share."""

from strongroom_node.config.seal import SealConfig
from strongroom_node.seals.seal_set import NamedSeal, SealSet
from strongroom_node.server.seals import create_seals
from strongroom_node.telemetry.metrics import Metrics
from strongroom_storage.seal.errors import SealUnavailable

UNREACHABLE = SealUnavailable("connection refused")


def combine_seals(*services):
    """Return a set with one seal for each FakeKMS, under that KMS's name."""
    return SealSet([NamedSeal(service.name, service.seal()) for service in services])


def format_static_seals(*names):
    """Return the configuration of static seals, each with a key that its name determines."""
    return "enable_multiseal = true\n" + "".join(
        f'seal "static" {{ name = "{name}" current_key_id = "k1" current_key = "{name.encode().ljust(32).hex()}" }}\n'
        for name in names
    )


def create_static_seals(*names):
    """Return the seal that a server creates from `format_static_seals`."""
    settings = {name: {"current_key_id": "k1", "current_key": name.encode().ljust(32).hex()} for name in names}
    return create_seals([SealConfig("static", name, settings=settings[name]) for name in names], Metrics())[0]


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
