// The audit log: a search of the requests, and the devices that record them.

import { loadCapabilities } from "../../api.js";
import { link } from "../../router.js";
import { AUDIT_PATH } from "../registry.js";
import { openDevices } from "./devices.js";
import { EXPLAIN, FIND } from "./entries.js";
import { openSearch } from "./search.js";

export default async function openAudit(page) {
	const can = await loadCapabilities([FIND, AUDIT_PATH, EXPLAIN]);
	const Tab = (text, path) => ({ text, href: link(path), isCurrent: page.path === path });
	const tabs = [
		can(FIND, "update", "sudo") && Tab("Requests", FIND),
		can(AUDIT_PATH, "read", "sudo") && Tab("Devices", AUDIT_PATH),
	];
	const header = { title: "Audit log", tabs: tabs.every(Boolean) ? tabs : null };
	return page.path === FIND ? openSearch(page, header, can) : openDevices(page, header);
}
