"""The error for a missing extra refers to the manual, and names no package that pip would look up on a public index."""

from pathlib import Path

import pytest

from strongroom_node.backup.object_stores import address
from strongroom_node.sdk.errors import BadRequest

ROOT = Path(__file__).parents[3]


def test_missing_backup_extra_is_reported_with_a_section_that_the_manual_has(monkeypatch):
    monkeypatch.setattr(address, "find_spec", lambda _name: None)
    with pytest.raises(BadRequest, match=r'"backup" \(see "Extras" in the manual\'s reference/installation\)') as error:
        address.require_cloud_support()
    assert "strongroom[" not in str(error.value)
    assert "\n## Extras\n" in (ROOT / "docs/reference/installation.md").read_text()
