// The recent requests whose outcome a policy change would alter.

import { loadCapabilities, OWN_WARNINGS, write } from "../../api.js";
import { hasEndpoint } from "../../catalog.js";
import { Badge, Notice } from "../../components/basics.js";
import { Time } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { formatTimesIn, pluralize } from "../../format.js";
import { h } from "../../render.js";
import { Caller } from "../people/caller.js";
import { hasGeneratedName } from "../people/directory.js";
import { BASE, isParseError } from "./store.js";

export const TRY_PATH = "sys/policies/try";
const CHANGES_MAX = 1000; // the server's limit; it returns a change of every caller before a second one of any
const REQUESTS_PER_CALLER = 3;
const EFFECTS = { denied: ["danger", "Denied"], unknown: ["warning", "Undecided"], allowed: ["ok", "Allowed"] };
const Requests = (changes) => [
	changes
		.slice(0, REQUESTS_PER_CALLER)
		.map(({ operation, path, summary }) => h("div", { title: summary }, h("code", null, `${operation} ${path}`))),
	changes.length > REQUESTS_PER_CALLER && h("p", { class: "help" }, `and ${changes.length - REQUESTS_PER_CALLER} more`),
];
// The recorded name of a person who logs in through a role is that of the role.
const formatCaller = ({ name, entity_display_name: person }) =>
	person && !hasGeneratedName({ name: person }) ? person : name;
// A row has the changes of one caller with one effect.
const COLUMNS = [
	{ title: "Caller", cell: ([{ caller }]) => Caller(caller.entity_id, formatCaller(caller)) },
	{ title: "Requests", cell: Requests },
	{
		title: "Last sent",
		class: "policy-short",
		cell: (changes) => Time(Math.max(...changes.map((change) => Date.parse(change.last_time)))),
	},
	{
		title: "From now on",
		class: "policy-short",
		cell: ([{ effect }]) => Badge(EFFECTS[effect][0], EFFECTS[effect][1]),
	},
];

const LiftedConditions = (lifted) =>
	lifted.length > 0 &&
	Notice(
		"danger",
		lifted.map(({ path, conditions }) =>
			h(
				"p",
				null,
				h("strong", null, `This policy would no longer require ${conditions.join(" and ")}`),
				" for ",
				h("code", null, path),
				".",
			),
		),
	);

function Verdict({ requests, callers, denied, unknown, hidden, allowed }, hasWarning) {
	const total = `${pluralize(requests, "recent request")} of ${pluralize(callers, "caller")}`;
	const gaps = [
		unknown > 0 && ` ${pluralize(unknown, "request")} cannot be decided.`,
		hidden > 0 && ` ${pluralize(hidden, "request")} to paths that your token may not see could not be checked.`,
	];
	if (denied)
		return Notice("danger", h("strong", null, `${denied.toLocaleString("en")} of ${total} would be denied.`), gaps);
	if (unknown || hidden) return Notice("warning", `Of ${total}, none is known to be denied.`, gaps);
	if (!requests) return Notice("info", "No request with this policy was counted in the last 30 days.");
	const gain = allowed > 0 && ` ${pluralize(allowed, "request")} would be newly allowed.`;
	return Notice(gain || hasWarning ? "info" : "ok", `Of ${total}, none would be denied.`, gain);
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
		const lifted = data.lifted_conditions;
		const rows = [...Map.groupBy(data.changes, ({ caller, effect }) => `${effect} ${caller.id}`).values()];
		return () => [
			LiftedConditions(lifted),
			Verdict(data.totals, lifted.length > 0),
			rows.length > 0 && Table({ label: "Affected requests", columns: COLUMNS, rows }),
			data.changes.length === CHANGES_MAX && h("p", { class: "help" }, `Only ${CHANGES_MAX} requests are included.`),
			warnings?.length > 0 && h("p", { class: "help" }, formatTimesIn(warnings.join(" "))),
		];
	} catch (error) {
		if (isParseError(error) || signal?.aborted) throw error;
		return () => Unchecked(error.message);
	}
}
