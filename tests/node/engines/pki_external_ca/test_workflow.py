"""An order's way to its certificate, also when the CA or the name servers fail."""

from support.fakes.public_ca.zone import ZONE


async def test_wildcard_order_completes_and_keeps_only_a_foreign_txt_value(mount):
    mount.zone.values[f"_acme-challenge.{ZONE}"].add("foreign")
    status = await mount.order(f"*.{ZONE}", ZONE)
    assert status["order_status"] == "completed"
    assert mount.zone.list_values() == {f"_acme-challenge.{ZONE}": {"foreign"}}
    assert (await mount.read_cached(ZONE, f"*.{ZONE}"))["serial_number"] == status["serial_number"]
