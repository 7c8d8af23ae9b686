"""What the client's transit must do in both modes, against any server. Subclasses provide `root` and `name`."""

import asyncio
import base64
import traceback

import pytest

from strongroom_client import BlockingClient, NotFound, RequestRejected, token
from strongroom_client.errors import ContentInvalid, ItemInvalid, SettingsInvalid

COLUMN = b"patients.email"
VALUES = (b"", b"ann@example.com", bytes(range(256)) * 256)


def encode(value: bytes) -> str:
    return base64.b64encode(value).decode()


async def collect(results) -> list:
    return [result async for result in results]


class TransitSuite:
    can_soft_delete = True
    rewraps_with_associated_data = True

    @pytest.fixture
    async def mount(self, root, name):
        await root.request("PUT", f"sys/mounts/{name}", {"type": "transit"})
        await root.request("PUT", f"{name}/keys/data", {"exportable": True})
        await root.request("PUT", f"{name}/keys/index", {"type": "hmac", "key_size": 32, "exportable": True})
        return name

    @pytest.fixture(params=[0, 300], ids=["server", "cache"])
    def transit(self, request, root, mount):
        return root.transit(mount, cache_seconds=request.param)

    @pytest.mark.parametrize("key_type", ["aes128-gcm96", "aes256-gcm96"])
    async def test_both_modes_both_clients_and_the_api_read_each_others_values(self, root, mount, key_type):
        await root.request("PUT", f"{mount}/keys/k", {"type": key_type, "exportable": True})
        pairs = [(value, data) for value in VALUES for data in (COLUMN, b"")]
        transits = [root.transit(mount, cache_seconds=seconds) for seconds in (0, 300)]
        written = []
        for transit in transits:
            written.append([await transit.encrypt("k", *pair) for pair in pairs])
            written.append(await collect(transit.encrypt_many("k", pairs)))
        vault = BlockingClient(root.settings, login=token(await root.tokens.get_token()))

        def use_blocking_client():
            with vault:
                for seconds in (0, 300):
                    written.append([vault.transit(mount, cache_seconds=seconds).encrypt("k", *pair) for pair in pairs])
                items = [(text, data) for texts in written for text, (_, data) in zip(texts, pairs, strict=True)]
                for seconds in (0, 300):
                    plaintexts = list(vault.transit(mount, cache_seconds=seconds).decrypt_many("k", items))
                    assert plaintexts == [value for value, _ in pairs] * len(written)
                return items

        items = await asyncio.to_thread(use_blocking_client)
        assert len({text for text, _ in items}) == len(items)
        for (text, data), (value, _) in zip(items, pairs * len(written), strict=True):
            assert [await transit.decrypt("k", text, data) for transit in transits] == [value, value]
        body = {"ciphertext": written[2][2], "associated_data": encode(COLUMN)}
        assert (await root.write(f"{mount}/decrypt/k", body))["plaintext"] == encode(VALUES[1])

    async def test_index_is_the_hmac_of_version_1_also_after_a_rotation(self, root, mount, transit):
        expected = [(await root.write(f"{mount}/hmac/index", {"input": encode(value)}))["hmac"] for value in VALUES]
        assert [await transit.index("index", value) for value in VALUES] == expected
        await root.request("PUT", f"{mount}/keys/index/rotate")
        latest = (await root.write(f"{mount}/hmac/index", {"input": encode(b"a")}))["hmac"]
        assert await transit.index("index", b"a", version=2) == latest
        assert await collect(transit.index_many("index", [b"a"], version=2)) == [latest]
        assert await transit.index("index", VALUES[1]) == expected[1]
        assert await collect(transit.index_many("index", VALUES)) == expected

    async def test_many_values_keep_their_order_within_the_servers_default_limits(self, transit):
        pairs = [(b"value %d" % number, b"row %d" % number) for number in range(450)]
        texts = await collect(transit.encrypt_many("data", iter(pairs)))
        items = [(text, data) for text, (_, data) in zip(texts, pairs, strict=True)]
        assert await collect(transit.decrypt_many("data", items)) == [value for value, _ in pairs]
        indexes = await collect(transit.index_many("index", (value for value, _ in pairs)))
        assert (len(set(indexes)), indexes[-1]) == (450, await transit.index("index", b"value 449"))

    async def test_rewrap_uses_a_version_that_was_created_just_before(self, root, mount, transit):
        data = COLUMN if self.rewraps_with_associated_data or transit._cache else b""
        old = await transit.encrypt("data", b"a", data)
        await root.request("PUT", f"{mount}/keys/data/rotate")
        (new,) = await collect(transit.rewrap_many("data", [(old, data)]))
        assert new.startswith("vault:v2:")
        assert await root.transit(mount).decrypt("data", new, data) == b"a"
        with pytest.raises(ItemInvalid) as error:
            await collect(transit.rewrap_many("data", [(new, data), (old[:-8], data)]))
        assert error.value.index == 1

    async def test_bad_ciphertext_raises_content_invalid_without_the_value(self, root, mount, transit):
        await root.request("PUT", f"{mount}/keys/other")
        retired = await root.transit(mount).encrypt("data", b"a", COLUMN)
        await root.request("PUT", f"{mount}/keys/data/rotate")
        await root.request("PUT", f"{mount}/keys/data/config", {"min_decryption_version": 2})
        good = await transit.encrypt("data", b"a", COLUMN)
        foreign = (await root.transit(mount).encrypt("other", b"a", COLUMN)).replace(":v1:", ":v2:")
        texts = [
            retired,
            foreign,
            good[:-4],
            good[:17],
            "vault:v2:",
            f"{good}!",
            good.replace(":v2:", ":v3:"),
            good[9:],
        ]
        for item in [(good, b"patients.name"), (good, b""), *((text, COLUMN) for text in texts)]:
            with pytest.raises(ContentInvalid) as error:
                await transit.decrypt("data", *item)
            assert good[9:17] not in "".join(traceback.format_exception(error.value))
            for good_count in (0, 2):
                results = transit.decrypt_many("data", [(good, COLUMN)] * good_count + [item] * 2)
                assert [await anext(results) for _ in range(good_count)] == [b"a"] * good_count
                with pytest.raises(ItemInvalid, match=f"^item {good_count}: .") as error:
                    await anext(results)
                assert error.value.index == good_count
        assert await transit.decrypt("data", f"{good[:20]}\r\n{good[20:]}\n", COLUMN) == b"a"

    @pytest.mark.parametrize("version", [1, 3])
    async def test_index_with_a_retired_or_unknown_version_raises_content_invalid(self, root, mount, transit, version):
        await root.request("PUT", f"{mount}/keys/index/rotate")
        await root.request("PUT", f"{mount}/keys/index/config", {"min_decryption_version": 2})
        with pytest.raises(ContentInvalid):
            await transit.index("index", b"a", version=version)
        with pytest.raises(ItemInvalid):
            await collect(transit.index_many("index", [b"a"], version=version))

    @pytest.mark.parametrize("state", ["missing", "deleted", "soft-deleted"])
    async def test_key_that_is_gone_raises_not_found_and_is_not_created(self, root, mount, transit, state):
        if state == "soft-deleted" and not self.can_soft_delete:
            pytest.skip("not applicable: the server has no soft deletion")
        text = await root.transit(mount).encrypt("data", b"a", COLUMN)
        key = "typo" if state == "missing" else "data"
        if state != "missing":
            await root.request("PUT", f"{mount}/keys/data/config", {"deletion_allowed": True})
            await root.request("DELETE", f"{mount}/keys/data" + ("" if state == "deleted" else "/soft-delete"))
        keys = await root.list(f"{mount}/keys")
        for call in (
            lambda: transit.encrypt(key, b"a", COLUMN),
            lambda: transit.decrypt(key, text, COLUMN),
            lambda: transit.index(key, b"a"),
            lambda: collect(transit.encrypt_many(key, [(b"a", COLUMN)])),
            lambda: collect(transit.decrypt_many(key, [(text, COLUMN)])),
            lambda: collect(transit.rewrap_many(key, [(text, COLUMN)])),
        ):
            with pytest.raises(NotFound):
                await call()
        assert await root.list(f"{mount}/keys") == keys

    async def test_cache_rejects_a_key_whose_values_the_server_could_not_read(self, root, mount):
        transit = root.transit(mount, cache_seconds=300)
        for key, settings in {"derived": {"derived": True}, "chacha": {"type": "chacha20-poly1305"}}.items():
            await root.request("PUT", f"{mount}/keys/{key}", {"exportable": True, **settings})
            with pytest.raises(SettingsInvalid, match="aes128-gcm96 or aes256-gcm96, and not derived"):
                await transit.encrypt(key, b"a", COLUMN)
        with pytest.raises(SettingsInvalid, match="of type hmac"):
            await transit.index("data", b"a")
        with pytest.raises(SettingsInvalid, match="encryption not supported"):
            await transit.encrypt("index", b"a", COLUMN)

    async def test_cache_does_not_fall_back_to_the_server_for_a_key_that_is_not_exportable(self, root, mount):
        await root.request("PUT", f"{mount}/keys/private")
        with pytest.raises(RequestRejected, match="not exportable") as error:
            await root.transit(mount, cache_seconds=300).encrypt("private", b"a", COLUMN)
        assert error.type is RequestRejected
