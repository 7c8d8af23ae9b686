"""`server`: conversion of flags to server options."""

import io

import pytest

from strongroom_node.cli.commands.server import SERVER, build_server_options
from strongroom_node.cli.context import ClientCache, Context
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.flags import parse_flags
from strongroom_node.cli.streams import Streams
from strongroom_node.config.options import ServerOptions


def parse_options(*words: str, **environment: str) -> ServerOptions:
    parsed = parse_flags(SERVER.flags, words, environment)
    streams = Streams(io.BytesIO(), io.StringIO(), io.StringIO())
    return build_server_options(Context("vault", parsed.arguments, parsed.flags, streams, environment, ClientCache()))


def test_config_and_log_flags_become_options() -> None:
    server_options = parse_options("-config=a.hcl", "-config", "b", "-log-level=debug", "-log-rotate-duration=1h")
    assert server_options.config_paths == ("a.hcl", "b")
    assert server_options.log_level == "debug"
    assert server_options.log_rotate_interval_seconds == 3600.0
    assert not server_options.dev
    assert parse_options(VAULT_LOCAL_CONFIG="{}").config_paths == ()
    assert parse_options(BAO_CONFIG_PATH="c.hcl").config_paths == ("c.hcl",)
    assert parse_options(VAULT_CONFIG_PATH="c.hcl").config_paths == ("c.hcl",)
    assert parse_options("-config=a.hcl", VAULT_CONFIG_PATH="c.hcl").config_paths == ("a.hcl",)


def test_dev_flags_become_options() -> None:
    server_options = parse_options(
        "-dev", "-dev-root-token-id=root", "-dev-listen-address=127.0.0.1:0", "-dev-no-store-token"
    )
    assert server_options.dev
    assert server_options.dev_root_token_id == "root"
    assert server_options.dev_listen_address == "127.0.0.1:0"
    assert not server_options.dev_stores_token
    assert "root'" not in repr(server_options)
    assert parse_options("-dev-tls").dev
    assert parse_options("-dev", VAULT_DEV_ROOT_TOKEN_ID="t").dev_root_token_id == "t"
    assert parse_options("-dev").dev_listen_address == "127.0.0.1:8200"


def test_server_needs_a_config_path_or_dev_mode(strongroom) -> None:
    with pytest.raises(UsageFailed, match="at least one config path"):
        parse_options()
    assert strongroom("server").code == 1


def test_server_command_runs_the_server_and_warns_of_ignored_flags(strongroom, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[ServerOptions] = []
    monkeypatch.setattr("strongroom_node.server.start.run", lambda server_options: calls.append(server_options) or 3)
    assert strongroom("server", "-dev").code == 3
    assert calls[0].dev
    outcome = strongroom("server", "-dev-ha", "-dev-latency=5", "-exit-on-core-shutdown")
    assert calls[1].dev
    assert outcome.err.splitlines() == [
        f"WARNING! -{name} has no effect in this version." for name in ("dev-ha", "dev-latency")
    ]
