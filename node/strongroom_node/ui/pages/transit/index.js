// The pages of a transit mount: its keys, and the workbench of each.

import { loadEngineHeader, openGenerated } from "../engine_header.js";
import { openKey } from "./key.js";

export default async function openTransit(page) {
	const { mount, query } = page;
	const [, name] = page.path.slice(mount.path.length).split("/");
	if (name) return query.view === "edit" || name.startsWith("{") ? openGenerated(page) : openKey(page, name);
	const path = `${mount.path}keys/`;
	const { header, can } = await loadEngineHeader({ mount, path }, [["Keys", "keys/", "keys/", "list"]]);
	return can(path, "list") ? openGenerated({ ...page, path }, header) : openGenerated(page);
}
