"""The advice for storage types that only Vault has. `interop/takeover/storages` follows it with real servers."""

import pytest

from strongroom_node.config.availability import KNOWN_STORAGE_TYPES
from strongroom_node.config.load import load_config
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.server.migration import read_storage_stanza
from strongroom_node.storages.registry import BUILTIN
from strongroom_node.takeover.sources.storages import READERS


@pytest.mark.parametrize("kind", sorted(KNOWN_STORAGE_TYPES - set(BUILTIN)))
def test_server_and_migration_say_how_to_move_from_an_unsupported_storage(tmp_path, kind):
    file = tmp_path / "vault.hcl"
    file.write_text(f'storage "{kind}" {{}}\nstorage_source "{kind}" {{}}\nlistener "tcp" {{ tls_disable = 1 }}')
    with pytest.raises(ConfigInvalid, match="operator takeover") as server_error:
        load_config([file], {}, storage_types=BUILTIN)
    with pytest.raises(ConfigInvalid, match="operator takeover") as migration_error:
        read_storage_stanza([str(file)], {}, "storage_source")
    for message in (str(server_error.value), str(migration_error.value)):
        assert ("vault operator migrate" in message) == (kind not in READERS)
        assert ('service_registration "consul"' in message) == (kind == "consul")
