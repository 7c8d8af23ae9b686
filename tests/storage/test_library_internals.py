"""A library that renames an internal which we override or set fails our import, instead of losing a protection."""

import importlib
import pkgutil
import runpy

import pytest

from strongroom_storage.library_internals import require_internals


class Driver:
    def __init__(self):
        self._host = ""

    def _connect(self):
        pass


def test_error_names_only_the_missing_internals():
    require_internals(Driver, "_host", "_connect")
    with pytest.raises(ImportError, match=r"Driver lacks _hos, _open\. Install"):
        require_internals(Driver, "_host", "_hos", "_connect", "_open")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("module", "owner", "name"),
    [
        ("strongroom_storage.mysql_driver", "aiomysql:Connection", "_request_authentication"),
        ("strongroom_storage.mysql_driver", "aiomysql:Connection", "_process_auth"),
        ("strongroom_storage.mysql_driver", "aiomysql:Cursor", "_show_warnings"),
        ("strongroom_node.http.server.protocol", "aiohttp.web:RequestHandler", "handle_error"),
        ("strongroom_node.plugin_host.rpc", "grpclib.protocol:Stream", "recv_data"),
        ("strongroom_node.plugin_host.rpc", "grpclib.server:Server", "__init__"),
        ("strongroom_node.sdk.cloud.aws.transport", "aiohttp:ClientSession", "__init__"),
        ("strongroom_node.sdk.web.transport", "aiohttp:ClientSession", "__init__"),
    ],
)
def test_import_fails_if_the_library_lacks_an_internal(monkeypatch, module, owner, name):
    path = importlib.import_module(module).__file__
    monkeypatch.delattr(pkgutil.resolve_name(owner), name)
    with pytest.raises(ImportError, match="is not supported"):
        runpy.run_path(path)
