// The recent requests whose outcome a policy change would alter.

import { loadCapabilities, OWN_WARNINGS, write } from "../../api.js";
import { hasEndpoint } from "../../catalog.js";
import { Badge, Notice } from "../../components/basics.js";
import { Time } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { formatTimesIn, pluralize } from "../../format.js";
import { h } from "../../render.js";
import { Caller } from "../people/caller.js";
import { BASE, isParseError } from "./store.js";

export const TRY_PATH = "sys/policies/try";
const CHANGES_MAX = 20;
const EFFECTS = { denied: ["danger", "Denied"], unknown: ["warning", "Undecided"], allowed: ["ok", "Allowed"] };
const COLUMNS = [
	{ title: "Caller", cell: (row) => Caller(row.caller.entity_id, row.caller.name) },
	{ title: "Request", cell: (row) => h("code", null, `${row.operation} ${row.path}`) },
	{ title: "Last sent", class: "policy-short", cell: (row) => Time(row.last_time) },
	{
		title: "From now on",
		class: "policy-short",
		cell: ({ effect, summary }) => h("span", { title: summary }, Badge(EFFECTS[effect][0], EFFECTS[effect][1])),
	},
];

function Verdict({ requests, callers, denied, unknown, hidden }) {
	const total = `${pluralize(requests, "recent request")} of ${pluralize(callers, "caller")}`;
	const gaps = [
		unknown > 0 && ` ${pluralize(unknown, "request")} cannot be decided.`,
		hidden > 0 && ` ${pluralize(hidden, "request")} to paths that your token may not see could not be checked.`,
	];
	if (denied)
		return Notice("danger", h("strong", null, `${denied.toLocaleString("en")} of ${total} would be denied.`), gaps);
	if (unknown || hidden) return Notice("warning", `Of ${total}, none is known to be denied.`, gaps);
	if (!requests) return Notice("info", "No request with this policy was counted in the last 30 days.");
	return Notice("ok", `Of ${total}, none would be denied.`);
}

/**
 * Evaluate the recent requests under a proposed text, which is empty for a deletion, and return the view of the result.
 * Throws if the text is invalid.
 * @param {string} name
 * @param {string} text
 * @param {AbortSignal} [signal]
 */
export async function loadImpact(name, text, signal) {
	const Unchecked = (reason) => h("p", { class: "muted" }, `Recent requests were not checked: ${reason}`);
	const can = await loadCapabilities([TRY_PATH, BASE + name]);
	if (!hasEndpoint(TRY_PATH) || !can(TRY_PATH, "update", "sudo") || !can(BASE + name, "update"))
		return () => Unchecked(`that needs update and sudo on ${TRY_PATH}, and update on the policy.`);
	try {
		const { data, warnings } = await write(
			TRY_PATH,
			{ proposed_policies: { [name]: text }, limit: CHANGES_MAX },
			signal,
			OWN_WARNINGS,
		);
		return () => [
			Verdict(data.totals),
			data.changes.length > 0 && Table({ label: "Affected requests", columns: COLUMNS, rows: data.changes }),
			data.changes.length === CHANGES_MAX && h("p", { class: "help" }, `Only the first ${CHANGES_MAX} are shown.`),
			warnings?.length > 0 && h("p", { class: "help" }, formatTimesIn(warnings.join(" "))),
		];
	} catch (error) {
		if (isParseError(error) || signal?.aborted) throw error;
		return () => Unchecked(error.message);
	}
}
