"""Earlier releases come from the repository's history."""

import subprocess
from pathlib import Path

import pytest
from support.servers.released import FIRST, PREVIOUS, ReleaseMissing, unpack

from strongroom_cluster.formats import LATEST_FORMAT, OLDEST_FORMAT, PREVIOUS_RELEASE

pytestmark = pytest.mark.integration

PRINT_PROTOCOL = "from strongroom_cluster.raft.transport import PROTOCOL; print(PROTOCOL)"


def test_first_release_runs_from_git_history_with_the_oldest_format(tmp_path: Path) -> None:
    try:
        command = unpack(tmp_path)
    except ReleaseMissing as error:
        pytest.skip(str(error))
    assert "strongroom" in subprocess.run([command, "version"], capture_output=True, text=True, check=True).stdout
    python = command.read_text().replace('-m strongroom_node "$@"', f"-c '{PRINT_PROTOCOL}'")
    output = subprocess.run(["sh", "-c", python], capture_output=True, text=True, check=True).stdout
    assert output == f"strongroom-raft/{OLDEST_FORMAT}\n"
    assert LATEST_FORMAT > OLDEST_FORMAT


def test_previous_release_is_the_one_that_this_version_mixes_with(tmp_path: Path) -> None:
    try:
        command = unpack(tmp_path, PREVIOUS)
    except ReleaseMissing as error:
        pytest.skip(str(error))
    assert f"(strongroom {PREVIOUS_RELEASE})" in subprocess.check_output([command, "version"], text=True)


def test_shallow_clone_error_suggests_git_fetch(tmp_path: Path) -> None:
    with pytest.raises(ReleaseMissing, match=f"{FIRST[:3]}.*git fetch --unshallow"):
        unpack(tmp_path, FIRST + "0" * 33)
