// The pages of any engine or auth method, built from its path declarations.

import { loadDocument } from "../../catalog.js";
import { Empty, Page } from "../../components/page.js";
import { describeMount, matchEndpoint } from "../../openapi.js";
import { SYSTEM_TOOLS } from "../registry.js";
import { openAction } from "./action.js";
import { buildCrumbs } from "./common.js";
import { openEditor } from "./editor.js";
import { openList } from "./list.js";
import { openOverview } from "./overview.js";
import { openRecord } from "./record.js";

export default async function openGeneric(page) {
	const { mount, path, query } = page;
	const endpoints = describeMount(await loadDocument(mount.path), mount.path).filter(
		({ template }) => mount.type !== "system" || SYSTEM_TOOLS.test(template),
	);
	if (`${path}/` === mount.path || path === mount.path) return openOverview({ ...page, endpoints });
	const match = matchEndpoint(endpoints, path);
	const context = { ...page, endpoints, ...match };
	if (!match) {
		const text = `The ${mount.type} mount at ${mount.path} has no such path.`;
		return () =>
			Page(
				{ title: "Not found", crumbs: buildCrumbs(context) },
				Empty({ icon: "search", title: "No such path", text }),
			);
	}
	const { type, canList, canWrite, parameters } = match.endpoint;
	const isOpen = parameters.some(({ name }) => !match.values[name]);
	if (canList && !isOpen && (type === "list" || path.endsWith("/"))) return openList(context);
	if (type === "item" && canWrite && isOpen) return openEditor(context);
	if (type === "action" || isOpen) return openAction(context);
	return query.view === "edit" || query.edit ? openEditor(context) : openRecord(context);
}
