"""Selection of the active seal and of the disabled seal that a migration leaves."""

import pytest
from support.harness.ceremonies import CeremonyHarness

from strongroom_node.config.seal import SealConfig
from strongroom_node.server.seals import SealReloader, create_seals
from strongroom_node.telemetry.metrics import Metrics
from strongroom_storage.seal.errors import SealConfigInvalid

STATIC = SealConfig("static", settings={"current_key_id": "k", "current_key": "00" * 32})
OLD = SealConfig("static", disabled=True, settings={"current_key_id": "old", "current_key": "11" * 32})


async def test_calls_of_the_active_seal_are_counted():
    metrics = Metrics()
    seal, old = create_seals((STATIC,), metrics)
    assert (seal.kind, old) == ("static", None)
    await seal.wrap(b"x")
    assert "vault_seal_encrypt 1\n" in metrics.render("prometheus").body.decode()


def test_disabled_seal_is_the_migration_source():
    for stanzas in ((STATIC, OLD), (OLD, STATIC)):
        seal, old = create_seals(stanzas, Metrics())
        assert ("'k'" in repr(seal), "'old'" in repr(old)) == (True, True)


def test_shamir_is_the_default_seal():
    for stanzas in ((), (SealConfig(),)):
        assert [seal and seal.kind for seal in create_seals(stanzas, Metrics())] == ["shamir", None]
    assert [seal.kind for seal in create_seals((OLD,), Metrics())] == ["shamir", "static"]


def test_disabled_seal_is_validated_too():
    with pytest.raises(SealConfigInvalid, match="current_key_id is required"):
        create_seals((STATIC, SealConfig("static", disabled=True)), Metrics())


async def test_reload_stages_a_seal_only_if_it_is_valid_and_changed():
    seal_manager = CeremonyHarness(seal=create_seals((STATIC,), Metrics())[0]).seal_manager
    reloader = SealReloader((STATIC,), seal_manager, Metrics())
    new = SealConfig("static", settings={"current_key_id": "new", "current_key": "33" * 32})
    assert reloader.reload((STATIC, OLD))
    assert seal_manager.staged.seal is None
    assert reloader.reload((new,))
    assert "'new'" in repr(seal_manager.staged.seal)
    assert not reloader.reload((SealConfig("static"),))
    assert seal_manager.staged.seal is None

    reloader.reload((new,))
    await seal_manager.staged.adopt(seal_manager.staged.seal)
    assert reloader.reload((new,))
    assert seal_manager.staged.seal is None
    await seal_manager.stop()


async def test_reload_stages_a_seal_whose_credential_file_has_changed(tmp_path):
    token_file = tmp_path / "token"
    token_file.write_text("first")
    settings = {"address": "http://127.0.0.1:1", "mount_path": "t", "key_name": "k", "token": f"file://{token_file}"}
    stanzas = (SealConfig("transit", settings=settings),)
    seal_manager = CeremonyHarness(seal=create_seals((STATIC,), Metrics())[0]).seal_manager
    reloader = SealReloader(stanzas, seal_manager, Metrics())
    assert reloader.reload(stanzas)
    assert seal_manager.staged.seal is None
    token_file.unlink()
    assert reloader.reload(stanzas)
    assert seal_manager.staged.seal is None
    token_file.write_text("second")
    assert reloader.reload(stanzas)
    assert seal_manager.staged.seal.kind == "transit"
    seal_manager.stage_seal(None)
    await seal_manager.stop()
