// The page of the UI that resolves each problem.

import { catalog } from "../../catalog.js";
import { h } from "../../render.js";
import { currentRoute, link } from "../../router.js";
import { AUDIT_PATH, findPage, listPermitted } from "../registry.js";

/** @import { Problem } from "../../components/problems.js" */
/** @typedef {{page?: string, path?: string, query?: object}} Target `page` is a page's ID, and `path` any other route. */

/** Return the link to a target, or null if the token has no such page. */
export function findLink(/** @type {Target} */ { page, path, query }) {
	const route = path ? findPage(path) && path : listPermitted().find(({ id }) => id === page)?.path;
	return route ? link(route, query) : null;
}

/**
 * Link to a path below a problem's `mount`, which starts with the path of its namespace. Whether the token may open the
 * page is not known here, because that would take a request for each problem.
 */
function linkBelow(mount, rest) {
	const namespaces = catalog.namespaces.filter((path) => path && mount.startsWith(`${path}/`));
	const namespace = namespaces.toSorted((a, b) => b.length - a.length)[0] ?? "";
	const path = mount.slice(namespace && namespace.length + 1) + rest;
	return namespace ? link(path, { namespace }) : findLink({ path });
}

const toPage = (page) => () => findLink({ page });

/**
 * The pattern of the codes, the text of the link, and its address. The first match counts.
 * @type {[RegExp, string, (problem: Problem) => string | null][]}
 */
const LINKS = [
	[
		/^audit_|^no_audit_device$/,
		"Audit devices",
		() => (catalog.can(AUDIT_PATH, "read", "sudo") ? link(AUDIT_PATH) : null),
	],
	[/^(backup|archive|recovery_drill|seal)_/, "Backups and drills", toPage("backups")],
	[/^no_recovery_keys$/, "Create recovery keys", toPage("recovery-keys")],
	[/^issuer_/, "Issuers", ({ mount }) => linkBelow(mount, "issuers/")],
	[/^public_certificate_/, "Certificates", ({ mount }) => linkBelow(mount, "lookup/certs/")],
	[/^connection_down$/, "Open the mount", ({ mount }) => linkBelow(mount, "")],
	[/^scim_/, "SCIM client", ({ mount, subject }) => linkBelow(mount, `scim/client/${subject}/status`)],
	[/^sync_/, "Destination", ({ mount, subject }) => linkBelow(mount, `sys/sync/destinations/${subject}`)],
	[/^webhook_/, "Webhooks", toPage("webhooks")],
	[/^replication_/, "Sites", toPage("sites")],
	[/^on_hold$/, "Takeover", toPage("takeover")],
	[/^(caller_flood|overloaded)$/, "Usage", toPage("usage")],
	[/^(nodes?|disk|store)_|^(no_failure_tolerance|frequent_elections|quorum_lost)$/, "Cluster", toPage("cluster")],
];

/** Draw the link to the page that resolves a problem, unless there is none, or it is the current one. */
export function PageLink(/** @type {Problem} */ problem) {
	const [, text, findAddress] = LINKS.find(([pattern]) => pattern.test(problem.code)) ?? [];
	const href = findAddress?.(problem);
	return href && href !== link(currentRoute().path) && h("a", { href }, text);
}
