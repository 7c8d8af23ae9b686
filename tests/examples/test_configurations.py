"""Each HCL example of the manual is accepted without a warning by the parser that would read it."""

import re

import pytest
from support.harness.manual import list_pages, read_blocks

from strongroom_node.agent.config import load as agent_config
from strongroom_node.broker.config import parse_local_config
from strongroom_node.cli.launcher.allowances import load_allowed_names
from strongroom_node.cli.launcher.project import parse_project
from strongroom_node.config.load import load_config
from strongroom_node.policy.parse import parse_policy

pytestmark = pytest.mark.pinned_table

PROXY_PAGE = "proxy.md"
"""`jobs/test_proxy_outage.py` starts a proxy with both of its examples."""


def complete_server_configuration(text: str) -> str:
    """Add what every server needs, and a page leaves out."""
    text = text.replace("# address and TLS settings as before", 'address = "127.0.0.1:8202"\ntls_disable = true')
    if "ha_storage" in text:
        text += 'storage "postgresql" { connection_url = "postgres://vault:PASSWORD@db/vault" }\n'
    elif not re.search(r"(?m)^storage ", text):
        text += 'storage "raft" { path = "/data" }\n'
    if not re.search(r"(?m)^cluster_addr ", text):
        text += 'cluster_addr = "https://127.0.0.1:8201"\n'
    return 'listener "tcp" {\naddress = "127.0.0.1:8100"\ntls_disable = true\n}\n' + text


@pytest.mark.parametrize(
    "page", [page for page in list_pages() if "```hcl" in page.read_text()], ids=lambda page: page.stem
)
def test_hcl_examples_are_valid(page, tmp_path):
    file = tmp_path / "example.hcl"
    for text in (block.text for block in read_blocks(page) if block.language == "hcl"):
        if re.search(r'(?m)^path "', text):
            assert parse_policy("example", text).rules
        elif re.search(r"(?m)^paths ", text):
            parse_project(text)
        elif re.search(r"(?m)^allow ", text):
            file.write_text(text)
            assert load_allowed_names(str(file))
        elif text.startswith("broker {"):
            assert parse_local_config(text)
        elif re.search(r"(?m)^broker ", text):
            file.write_text(text)
            loaded = agent_config.load_config([str(file)], {}, "proxy")
            assert (loaded.errors, loaded.notices) == ((), ())
        elif page.name != PROXY_PAGE:
            file.write_text(complete_server_configuration(text))
            assert load_config([file], {}).notices == (), text
