"""The seal registry: built-in seals, plugins and errors for unknown types."""

from types import SimpleNamespace

import pytest

from strongroom_node.seals import registry
from strongroom_node.seals.registry import SealType, create_seal, find_seal
from strongroom_node.seals.shamir import ShamirSeal
from strongroom_storage.seal.errors import SealConfigInvalid, SealUnavailable, UnwrapFailed


async def test_shamir_seal_without_a_key_is_unavailable():
    with pytest.raises(SealUnavailable):
        await ShamirSeal().wrap(b"x")
    with pytest.raises(SealUnavailable):
        await ShamirSeal().unwrap(b"x")
    with pytest.raises(UnwrapFailed):
        ShamirSeal().with_key(b"short")
    assert "with key" in repr(ShamirSeal().with_key(bytes(32)))


def test_default_seal_is_shamir_and_static_seal_stores_keys():
    assert (create_seal().kind, create_seal().stores_keys) == ("shamir", False)
    static = create_seal("static", {"current_key_id": "k1", "current_key": "00" * 32})
    assert (static.kind, static.stores_keys) == ("static", True)


@pytest.mark.parametrize(
    ("kind", "settings", "message"),
    [
        ("ocikms", {}, "'ocikms' is not supported by this version yet; available: awskms, "),
        ("nonsense", {}, "'nonsense' is unknown"),
        ("static", {}, 'seal "static": current_key_id is required'),
        ("transit", {}, 'seal "transit": address is required'),
        ("awskms", {}, 'seal "awskms": kms_key_id is required'),
    ],
)
def test_unknown_type_or_missing_setting_is_reported_by_name(kind, settings, message):
    with pytest.raises(SealConfigInvalid, match=message):
        create_seal(kind, settings)


def test_plugin_package_can_provide_a_seal(monkeypatch):
    def install(plugin):
        point = SimpleNamespace(name="vendor", dist=None, module="vendor", value="vendor:SEAL", load=lambda: plugin)
        monkeypatch.setattr(
            registry, "find_plugins", lambda group: {"vendor": point} if group == "strongroom.seals" else {}
        )

    ours = SealType("vendor", "A seal from elsewhere.", lambda _settings: ShamirSeal())
    install(ours)
    assert find_seal("vendor") is ours
    install("text")
    with pytest.raises(SealConfigInvalid, match="SealType"):
        find_seal("vendor")
