"""Which tests `make changed` runs for a changed file."""

from pathlib import Path

import pytest
from changed.selection import find_pinned_tables, select_tests
from support.changes import Change

PROJECT = Path(__file__).parents[2]
TEST_FILES = {
    "node/core/test_router.py": "",
    "node/core/test_router_limits.py": "",
    "node/core/test_logins.py": "from support.harness.node import running_node",
    "node/engines/test_totp.py": "",
    "node/system/test_lock.py": "",
    "cluster/test_lock.py": "",
    "node/http/test_module.py": "from strongroom_node.core import (\n    logins,\n    router,\n)",
    "node/http/test_name.py": "def test():\n    from strongroom_node.core.router import Router",
    "node/http/test_other.py": "from strongroom_node.core.router_cache import Cache",
}


def to_paths(names):
    return sorted(Path("tests/node", name) for name in names.split())


def write_files(files):
    for name, source in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(source)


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
        ("node/strongroom_node/engines/totp/lock.py", "", "engines/test_totp.py system/test_lock.py"),
        ("node/strongroom_node/ui/lock.js", "", ""),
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
    write_files({f"tests/{name}": source for name, source in TEST_FILES.items()})
    assert select_tests({Path(changed): Change()}) == (to_paths(nearest), to_paths(related))


@pytest.mark.parametrize(
    ("change", "related"),
    [
        (Change({2}), ["rare", "common", "usual"]),
        (Change({4}), ["other"]),
        (Change({4}, removed_text="lease"), ["other", "rare"]),
    ],
)
def test_files_with_the_words_of_a_changed_function_are_related_and_rare_words_come_first(
    tmp_path, monkeypatch, change, related
):
    monkeypatch.chdir(tmp_path)
    module = Path("node/strongroom_node/core/module.py")
    words = {"common": "token", "usual": "token", "rare": "lease", "other": "mount", "unrelated": "policy"}
    write_files({f"tests/other/test_{name}.py": word for name, word in words.items()})
    write_files({"tests/other/test_slow.py": "pytestmark = pytest.mark.slow\nlease, mount"})
    write_files({module: "def renew(token):\n    lease\ndef tune():\n    mount\n"})
    assert select_tests({module: change}) == ([], [Path(f"tests/other/test_{name}.py") for name in related])


@pytest.mark.parametrize(
    ("source", "is_selected"),
    [
        ("pytestmark = pytest.mark.pinned_table", True),
        ("pytestmark = [\n    pytest.mark.integration,\n    pytest.mark.pinned_table,\n]", True),
        ("@pytest.mark.pinned_table\ndef test(): ...", True),
        ("pytestmark = [pytest.mark.integration]\nTEXT = 'pytest.mark.pinned_table'", False),
    ],
)
def test_any_change_selects_a_file_that_is_marked_as_a_pinned_table(tmp_path, monkeypatch, source, is_selected):
    monkeypatch.chdir(tmp_path)
    path = Path("tests/test_table.py")
    path.parent.mkdir()
    path.write_text(source)
    assert select_tests({Path("README.md"): Change()}) == ([path] if is_selected else [], [])


@pytest.mark.integration
def test_tables_that_a_new_role_field_must_extend_are_pinned(monkeypatch):
    monkeypatch.chdir(PROJECT)
    assert find_pinned_tables() >= {
        Path("tests/compat/test_struct_fields.py"),
        Path("tests/node/core/approvals/test_safe_fields.py"),
        Path("tests/node/handback/test_layouts.py"),
        Path("tests/packaging/test_reference.py"),
    }


@pytest.mark.integration
@pytest.mark.parametrize(
    ("module", "test_file"),
    [
        ("ha/roll_lock.py", "system/cluster/test_roll_lock.py"),
        ("agent/proxy/write_effects.py", "agent/proxy/test_outage.py"),
        ("runtime/problems/backups.py", "problems/test_backups.py"),
    ],
)
def test_module_without_a_mirrored_test_selects_the_file_that_covers_it(monkeypatch, module, test_file):
    monkeypatch.chdir(PROJECT)
    path = Path("node/strongroom_node", module)
    nearest, related = select_tests({path: Change(set(range(len(path.read_text().splitlines()))))})
    assert Path("tests/node", test_file) in nearest + related
