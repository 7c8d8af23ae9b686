"""Which tests `make changed` runs for a changed file."""

from pathlib import Path

import pytest
from changed.selection import PINNED_TABLES, select_tests

TEST_FILES = {
    "node/core/test_router.py": "",
    "node/core/test_router_limits.py": "",
    "node/core/test_logins.py": "from support.harness.node import running_node",
    "node/engines/test_totp.py": "",
    "node/http/test_module.py": "from strongroom_node.core import (\n    logins,\n    router,\n)",
    "node/http/test_name.py": "def test():\n    from strongroom_node.core.router import Router",
    "node/http/test_other.py": "from strongroom_node.core.router_cache import Cache",
}


def to_paths(names):
    return {Path("tests/node", name) for name in names.split()}


@pytest.mark.parametrize(
    ("changed", "nearest", "related"),
    [
        (
            "node/strongroom_node/core/router.py",
            "core/test_router.py core/test_router_limits.py",
            "http/test_module.py http/test_name.py",
        ),
        ("node/strongroom_node/core/new.py", "", "core/test_router.py core/test_router_limits.py core/test_logins.py"),
        ("node/strongroom_node/engines/totp/keys.py", "", "engines/test_totp.py"),
        ("tests/node/core/test_logins.py", "core/test_logins.py", ""),
        ("tests/node/core/test_deleted.py", "", ""),
        ("tests/node/engines/conftest.py", "", "engines/test_totp.py"),
        ("tests/support/harness/node.py", "", "core/test_logins.py"),
        ("tests/conftest.py", "", ""),
        ("docs/README.md", "", ""),
    ],
)
def test_change_selects_the_tests_that_mirror_or_import_it(tmp_path, monkeypatch, changed, nearest, related):
    monkeypatch.chdir(tmp_path)
    for name, source in TEST_FILES.items():
        Path("tests", name).parent.mkdir(parents=True, exist_ok=True)
        Path("tests", name).write_text(source)
    assert select_tests([Path(changed)]) == (to_paths(nearest), to_paths(related) | PINNED_TABLES)


def test_pinned_tables_exist():
    assert not [path for path in PINNED_TABLES if not (Path(__file__).parents[2] / path).exists()]
