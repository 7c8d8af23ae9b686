"""Only the active node of the primary site may change an external system."""

import pytest

from strongroom_storage.errors import NotActive, WriteFenced


async def test_standby_is_not_the_primary_and_a_secondary_site_reports_its_fence_first(node, monkeypatch):
    """NotActive would forward the request to an active node that is fenced too."""
    services = node.core.components.node
    await services.require_primary()

    async def reject():
        raise NotActive("standby")

    monkeypatch.setattr(services, "require_active", reject)
    with pytest.raises(NotActive):
        await services.require_primary()
    monkeypatch.setattr(services.barrier.fence, "prefixes", ())
    with pytest.raises(WriteFenced):
        await services.require_primary()


async def test_site_that_is_demoted_during_the_leadership_check_is_not_the_primary(node, monkeypatch):
    services = node.core.components.node

    async def demote():
        monkeypatch.setattr(services.barrier.fence, "prefixes", ())

    monkeypatch.setattr(services, "require_active", demote)
    with pytest.raises(WriteFenced):
        await services.require_primary()
