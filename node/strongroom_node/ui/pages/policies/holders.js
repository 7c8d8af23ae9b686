// The roles, users, groups and entities that hold a policy.

import { loadCapabilities, PREVIEW, read } from "../../api.js";
import { findMount } from "../../catalog.js";
import { Icon, Notice } from "../../components/basics.js";
import { Section } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { mapConcurrently } from "../../concurrency.js";
import { pluralize } from "../../format.js";
import { h, redraw } from "../../render.js";
import { link } from "../../router.js";

export const HOLDERS = "sys/policies/holders/";

function describeKind({ kind, path }) {
	if (kind !== "auth") return kind === "group" ? "Group" : "Person or entity";
	const mount = findMount(path)?.path ?? "";
	const noun = { users: "User", groups: "Group", map: "Mapping", config: "All logins" }[
		path.slice(mount.length).split("/")[0]
	];
	return `${noun ?? "Role"} of ${mount || "an auth method"}`;
}

// A token role whose pattern matches a name, such as `*`, gives that policy to no token by itself.
async function namesPolicy({ path }, name) {
	if (!path.startsWith("auth/token/roles/")) return true;
	const role = (await loadCapabilities([path]))(path, "read") && (await read(path, {}, null, PREVIEW));
	return !role || role.allowed_policies.includes(name);
}

/**
 * Return the names of those who hold a policy, which need not exist, or null if the token may not find out.
 * @param {string} name
 * @param {string} [exceptPath] The path of a holder to omit.
 */
export async function listHolderNames(name, exceptPath) {
	if (!(await loadCapabilities([HOLDERS + name]))(HOLDERS + name, "read", "sudo")) return null;
	const data = await read(HOLDERS + name, {}, null, PREVIEW);
	if (!data) return null;
	const holders = data.holders.filter(({ path }) => path !== exceptPath);
	const descriptions = await mapConcurrently(holders, async (holder) => {
		const kind = describeKind(holder).replace(/^./, (letter) => letter.toLowerCase());
		return (await namesPolicy(holder, name)) && `${holder.path.split("/").at(-1)} (${kind})`;
	});
	const names = descriptions.filter(Boolean);
	const omitted = countOmitted(data);
	return omitted ? [...names, pluralize(omitted, "other holder")] : names;
}

const countOmitted = ({ holders, totals }) => totals.holders + totals.hidden_holders - holders.length;

const COLUMNS = [
	{
		title: "Name",
		cell: ({ path }) =>
			h("a", { class: "entry", href: link(path) }, Icon(findMount(path)?.icon ?? "user"), path.split("/").at(-1)),
	},
	{ title: "Kind", cell: describeKind },
];

function Holders({ holders, totals }) {
	const omitted = countOmitted({ holders, totals });
	return [
		holders.length > 0 && Table({ label: "Holders", columns: COLUMNS, rows: holders }),
		h(
			"p",
			{ class: "muted" },
			omitted > 0 && `${pluralize(omitted, "holder is", "holders are")} not shown. `,
			!omitted && !holders.length && "No role, user, group or entity holds this policy. ",
			"Tokens that were created with it directly are not listed.",
		),
	];
}

/**
 * Start loading the holders, which scans all roles and entities, and return their view.
 * @param {string} name
 * @param {AbortSignal} signal
 */
export function openHolders(name, signal) {
	/** @type {() => any} */
	let view = () => h("p", { class: "muted", "aria-busy": true }, "Loading…");
	read(HOLDERS + name, {}, signal, PREVIEW)
		.then((data) => (view = () => (data ? Holders(data) : Notice("info", "The active node cannot list holders yet."))))
		.catch((error) => (view = () => Notice("warning", `The holders failed to load: ${error.message}`)))
		.then(redraw);
	return () => Section({ title: "Holders" }, view());
}
