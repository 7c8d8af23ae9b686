// Audit entries: filtering, the table and the CSV file.

import { OWN_WARNINGS, write } from "../../api.js";
import { Badge, Button } from "../../components/basics.js";
import { downloadCSV } from "../../components/files.js";
import { announce } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { formatTime, pluralize } from "../../format.js";
import { formatNode, loadNodeNames } from "../../node_names.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { Caller } from "../people/caller.js";
import { describeShare } from "../share/links.js";
import { describeUncovered } from "./coverage.js";

/** @typedef {{path: string, from?: string, caller: string, result: string}} Search */

export const FIND = "sys/audit-find";
export const EXPLAIN = "sys/explain";
export const RESULTS = { Allowed: "", Held: "warning", Denied: "danger", Failed: "warning" };
const STEP_ENTRIES_MAX = 1000; // the server's limit for each node
const EXPORT_ENTRIES_MAX = 50_000; // about 10 MB
const CSV_FIELDS = [
	"time",
	"caller",
	"operation",
	"path",
	"result",
	"error",
	"remote_address",
	"entity_id",
	"policies",
	"node_id",
	"request_id",
	"shared_by",
	"shared_at",
	"reason",
];

const classify = ({ allowed, error, held }) => (!allowed ? "Denied" : error ? "Failed" : held ? "Held" : "Allowed");

// Steps overlap in time, and nodes that share a file report the same request.
const mergeSteps = (entries) =>
	[...new Map(entries.map((entry) => [entry.request_id, entry])).values()].sort(
		(a, b) => Date.parse(b.time) - Date.parse(a.time),
	);

/**
 * Search one part of the logs. The server selects by path and time, and this function by caller and result.
 * @param {Search} search
 * @param {{after: string, signal: AbortSignal, isBulk?: boolean}} options
 */
export async function findEntries({ path, from, caller, result }, { after, signal, isBulk }) {
	const limit = isBulk || caller || result ? STEP_ENTRIES_MAX : undefined;
	const { data, warnings } = await write(FIND, { path, from, after, limit }, signal, OWN_WARNINGS);
	await loadNodeNames([...data.nodes, ...(data.uncovered ?? [])].map((node) => node.node_id));
	const isByCaller = (entry) =>
		[entry.caller, entry.display_name, entry.entity_id, entry.remote_address].some((text) =>
			text?.toLowerCase().includes(caller.toLowerCase()),
		);
	const items = data.entries
		.map((entry) => ({ ...entry, result: classify(entry) }))
		.filter((entry) => isByCaller(entry) && (!result || entry.result === result));
	const hasFailed = (id) => data.nodes.some((node) => node.node_id === id && node.error); // reported separately
	const gaps = (data.uncovered ?? []).filter((row) => !hasFailed(row.node_id)).map(describeUncovered);
	return { items, gaps, next: data.next, hidden: data.hidden, nodes: data.nodes, warnings: warnings ?? [] };
}

/**
 * Repeat a search to its end, download the entries, and report what the file lacks.
 * @param {Search} search
 * @param {AbortSignal} signal
 */
export async function exportEntries(search, signal) {
	const entries = [];
	const omissions = new Set();
	let after = "";
	do {
		const step = await findEntries(search, { after, signal, isBulk: true });
		entries.push(...step.items);
		for (const node of step.nodes) if (node.error) omissions.add(`The log of ${formatNode(node.node_id)} is missing.`);
		for (const gap of step.gaps) omissions.add(gap);
		if (step.hidden || step.warnings.length) omissions.add("A deny rule in your policies hides some entries.");
		after = step.next;
	} while (after && entries.length < EXPORT_ENTRIES_MAX);
	if (after) omissions.add("Earlier requests are missing. Narrow the search, or use the CLI.");
	const rows = mergeSteps(entries).map((entry) => CSV_FIELDS.map((name) => [entry[name]].flat().join(" ")));
	downloadCSV("audit.csv", [CSV_FIELDS, ...rows]);
	announce(
		[`Exported ${pluralize(rows.length, "request")}.`, ...omissions].join(" "),
		omissions.size ? "warning" : "ok",
	);
}

const COLUMNS = [
	{ title: "Time", class: "audit-time", cell: ({ time }) => h("time", { datetime: time }, formatTime(time)) },
	{
		title: "Caller",
		cell: (row) => [
			h("span", { title: row.policies.join(", ") }, Caller(row.entity_id, row.caller) || "No valid token"),
			h("p", { class: "help" }, row.remote_address),
		],
	},
	{
		title: "Request",
		cell: (row) => [
			h("span", null, row.operation, " ", h("code", { class: "muted" }, row.path)),
			row.shared_at && h("p", { class: "help" }, describeShare(row)),
			row.result === "Failed" && h("p", { class: "help" }, row.error),
			row.held && h("p", { class: "help" }, "Not run: it needed approval. ", row.reason && `Reason: ${row.reason}`),
		],
	},
	{ title: "Result", class: "audit-result", cell: (row) => Badge(RESULTS[row.result], row.result) },
];

// An entry does not name the namespace of its policies, so only those of the root namespace can be explained.
function Explain({ result, namespace, path, operation, policies, entity_id: entity }) {
	const href = link(EXPLAIN, { path, operation, entity, policies: policies.join(",") });
	return result === "Denied" && !namespace && policies.length > 0 && Button({ kind: "quiet", href }, "Explain");
}

/** @type {(entries: any[], can: Function) => unknown} */
export const Entries = (entries, can) =>
	Table({
		label: "Requests",
		columns: [...COLUMNS, can(EXPLAIN, "update", "sudo") && { title: "Actions", class: "end", cell: Explain }],
		rows: mergeSteps(entries),
		key: (row) => row.request_id,
	});
