"""`audit` stanzas on a secondary site."""

from strongroom_node.audit.declared import DeviceDeclaration
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.manager import DeviceRestrictions


def declare_devices(site, *names):
    """Reload a site with one stanza for each name, whose file is in the site's own directory."""
    directories, declarations = AllowedDirectories((site.folder,)), []
    for name in names:
        options = {"file_path": str(site.folder / f"{name}.log")}
        declarations.append(
            DeviceDeclaration(
                path=f"{name}/", type="file", options=options, sink_options=options, directories=directories
            )
        )
    site.core.audit_manager.reload(DeviceRestrictions(declared=tuple(declarations)))


async def test_secondary_writes_its_own_audit_file_and_applies_its_own_stanza_once_promoted(pair):
    east, west = pair.sites
    declare_devices(east, "main")
    await pair.until(east.core.audit_manager.table.all)
    await pair.link()
    declare_devices(west, "main", "extra")
    await west.read("kv/config")
    log = west.folder / "main.log"
    await pair.until(lambda: log.exists() and '"kv/config"' in log.read_text())
    assert '"kv/config"' not in (east.folder / "main.log").read_text()
    assert west.core.build_health_status()["missing_audit_devices"] == 1

    await east.dr("primary/demote")
    await west.dr("secondary/promote", force=True)
    await pair.until(lambda: set(west.core.audit_manager.table.all()) == {"main/", "extra/"})


async def test_search_reports_that_it_does_not_cover_the_other_site(pair):
    async def mentions_sites(site):
        rows = (await site.request("update", "sys/audit-find", path="kv/*")).data["uncovered"]
        return any("each site" in row["reason"] for row in rows)

    declare_devices(pair.east, "main")
    await pair.until(pair.east.core.audit_manager.table.all)
    assert not await mentions_sites(pair.east)
    await pair.link()
    declare_devices(pair.west, "main")
    assert [await mentions_sites(site) for site in pair.sites] == [True, True]
