// The items of the production checklist whose state the API reveals. It disappears when all are done.

import { catalog } from "../../catalog.js";
import { Icon, Muted } from "../../components/basics.js";
import { buildManualURL } from "../../manual.js";
import { h } from "../../render.js";
import { session } from "../../session.js";
import { dependsOnOneKey } from "../backups/recovery.js";
import { findLink } from "../problems/links.js";
import { getHealth } from "../problems/monitor.js";

const isArchivedInBucket = (status) => Boolean(status.archived_time) && !status.last_snapshot_url.startsWith("file:");

// `isDone` is undefined if the token may not find out. An item is omitted while its `problem` is listed above it.
function listItems(values) {
	const { audit, backups, drill, members, quotas, recoveryDrill, seals } = values;
	const nodes = members?.nodes;
	const codes = getHealth()?.problems.map(({ code }) => code) ?? [];
	const urls = nodes?.length ? nodes.map((node) => node.api_address) : [location.origin];
	return [
		{ title: "Run at least three nodes", isDone: nodes?.length >= 3, page: "cluster" },
		{
			title: "Use TLS on the API port",
			isDone: urls.every((url) => url.startsWith("https:")),
			manual: "operations/configure#tls",
		},
		{
			title: "Enable an audit device",
			isDone: Object.keys(audit).length > 0,
			path: "sys/audit",
			problem: "no_audit_device",
		},
		{
			title: "Set up an auth method",
			isDone: catalog.mounts.some((mount) => mount.isAuth && mount.type !== "token"),
			path: "sys/auth",
		},
		{
			title: "Create recovery keys",
			isDone: session.seal?.recovery_seal ? session.seal.n > 0 : undefined,
			page: "recovery-keys",
			problem: "no_recovery_keys",
		},
		{ title: "Depend on more than one key", isDone: seals && !dependsOnOneKey(seals), page: "backups" },
		{
			title: "Work without a root token",
			isDone: !session.token.policies.includes("root"),
			manual: "tutorials/single-sign-on",
		},
		{ title: "Set a rate limit", isDone: quotas && quotas.keys.length > 0, path: "sys/quotas/rate-limit/" },
		{ title: "Schedule snapshots", isDone: backups && backups.count > 0, page: "backups", problem: "backup_missing" },
		{ title: "Archive the log to a bucket", isDone: backups?.statuses.some(isArchivedInBucket), page: "backups" },
		{ title: "Run a failover drill", isDone: drill && drill.latest?.state === "completed", page: "backups" },
		{ title: "Run a recovery drill", isDone: recoveryDrill && Boolean(recoveryDrill.latest?.passed), page: "backups" },
	].filter(({ isDone, problem }) => isDone != null && (isDone || !codes.includes(problem)));
}

/** Link to the page that completes an item, or to the manual if the token has no such page. */
function ItemLink(item) {
	const href = findLink(item);
	const manual = buildManualURL(item.manual ?? "operations/new-cluster#before-you-store-secrets");
	return h("a", href ? { href } : { href: manual, target: "_blank", rel: "noopener" }, item.title);
}

function Item(item) {
	return h(
		"li",
		{ class: item.isDone ? "ok muted" : null },
		h(
			"span",
			{ class: "home-check", role: "img", "aria-label": item.isDone ? "Done" : "To do" },
			item.isDone && Icon("ok"),
		),
		item.isDone ? h("span", null, item.title) : ItemLink(item),
	);
}

/**
 * Return the view of the checklist, for a token that may list the audit devices. It starts open on a new cluster, where
 * first steps or most items are still to do.
 * @param {ReturnType<typeof import("./facts.js").startFacts>} facts
 * @param {{remaining: unknown[]}} firstSteps
 */
export const openChecklist = (facts, firstSteps) => () => {
	if (facts.isBusy || !facts.values.audit || !session.token) return null;
	const items = listItems(facts.values);
	const done = items.filter((item) => item.isDone).length;
	return (
		done < items.length &&
		h(
			"details",
			{ class: "card home-checklist", open: firstSteps.remaining.length > 0 || done < items.length / 2 },
			h("summary", null, "Production checklist ", Muted(`${done} of ${items.length} done`)),
			h("ul", null, items.map(Item)),
		)
	);
};
