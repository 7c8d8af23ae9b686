"""Plugin keys of any length behave like a map."""

import random

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import open_memory

from strongroom_node.plugin_host.backend.storage import PLUGIN_KEY_BYTES_MAX, PluginStorage
from strongroom_storage.errors import InputRefused

SEGMENTS = ["a", "b", ".long-keys", "c" * 120, "é" * 127, "d" * 255, "e" * 600]


@pytest.fixture
async def view():
    store = await open_memory(FakeClock())
    yield store.barrier.view("logical/mount/")
    await store.close()


async def write(view, key, value):
    with view.transaction() as tx:
        if value is None:
            PluginStorage(view).delete(tx, key)
        else:
            PluginStorage(view).put(tx, key, value)
    await tx.commit()


async def test_reads_and_listings_equal_those_of_a_map(view):
    generator, storage, model = random.Random(1), PluginStorage(view), {}
    keys = sorted({"/".join(generator.choices(SEGMENTS, k=generator.randint(1, 4))) for _ in range(80)})
    for key in keys:
        model[key] = b"\0" + key[-3:].encode()
        await write(view, key, model[key])
    for key in generator.sample(keys, 25):
        del model[key]
        await write(view, key, None)
    assert {key: value for key in keys if (value := storage.get(key)) is not None} == model
    for directory in {key[: end + 1] for key in keys for end in range(-1, len(key)) if end < 0 or key[end] == "/"}:
        rests = (key.removeprefix(directory) for key in model if key.startswith(directory))
        names = sorted({"".join(rest.partition("/")[:2]) for rest in rests})
        assert storage.list_page(directory.removesuffix("/")) == names
        for index, after in enumerate(names):
            assert storage.list_page(directory, after, 2) == names[index + 1 : index + 3]


@pytest.mark.parametrize("key", ["a" * (PLUGIN_KEY_BYTES_MAX + 1), "a" * 600 + "/", "../" + "a" * 600, "a\0" * 300])
async def test_invalid_long_key_is_rejected(view, key):
    with pytest.raises(InputRefused):
        await write(view, key, b"")
