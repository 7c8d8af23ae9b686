from strongroom_node.config.schema import build_dev_config
from strongroom_node.server.banner import (
    build_configuration_rows,
    format_configuration,
    format_dev_banner,
)


def test_rows_are_sorted_and_aligned():
    text = format_configuration({"Storage": "inmem", "Api Address": "http://127.0.0.1:8200"})
    assert text == (
        "==> Vault server configuration:\n\n"
        "             Api Address: http://127.0.0.1:8200\n"
        "                 Storage: inmem\n"
    )


def test_banner_shows_environment_variable_names_without_their_values():
    rows = build_configuration_rows(build_dev_config(), ["VAULT_TOKEN", "A"], "3.11", is_memory_locked=True)
    assert rows["Environment Variables"] == "A, VAULT_TOKEN"
    assert rows["Mlock"] == "supported: true, enabled: true"
    assert rows["Listener 1"] == (
        'tcp (addr: "127.0.0.1:8200", cluster address: "127.0.0.1:8201", max_request_duration: "1m30s", '
        'max_request_size: "33554432", tls: "disabled")'
    )


def test_dev_banner_has_the_lines_that_scripts_parse():
    lines = format_dev_banner("https://127.0.0.1:1", "share=", "hvs.x", "/t/ca.pem").splitlines()
    assert "Unseal Key: share=" in lines
    assert "Root Token: hvs.x" in lines
    assert "    $ export VAULT_ADDR='https://127.0.0.1:1'" in lines
    assert "    $ export VAULT_CACERT='/t/ca.pem'" in lines
    assert lines[0].startswith("WARNING! dev mode is enabled!")
