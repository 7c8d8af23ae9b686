// The access review: each person, role and token that has access below a folder, and its last use.

import { send } from "../api.js";
import { Button, Field, Muted, Notice } from "../components/basics.js";
import { downloadCSV } from "../components/files.js";
import { Page } from "../components/page.js";
import { Table } from "../components/table.js";
import { formatTimesIn, pluralize } from "../format.js";
import { h } from "../render.js";
import { navigate } from "../router.js";
import { createPrincipalCells, escapeControls, Lines, Verdict } from "./people/principal.js";
import { REVIEW_PATH } from "./registry.js";

const ROWS_STEP = 200;
const FIELDS = [
	...["identity", "kind", "path", "capabilities", "access", "policy", "via", "last_used", "last_active"],
	...["source", "created_by", "note"],
];

const RANKS = { user: "entity" }; // people are sorted together, with or without an entity

const formatCell = (value) => escapeControls(Array.isArray(value) ? value.join(" ") : (value ?? ""));
const Day = (day) => (/^\d/.test(day) ? day : Muted(day ? "Unknown" : "None"));

function createColumns() {
	const { Principal, Policy } = createPrincipalCells();
	const Rule = ({ path, policy, via }) =>
		Lines(h("code", null, escapeControls(path)), [
			Policy(policy),
			via && via !== policy && ` via ${escapeControls(via)}`,
		]);
	return [
		{
			title: "Identity",
			cell: (row) => Principal(row.identity, row),
			sortBy: (row) => `${RANKS[row.kind] ?? row.kind} ${row.identity}`,
		},
		{ title: "Rule", cell: Rule, sortBy: (row) => row.path },
		{
			title: "Access",
			cell: (row) => Lines(Verdict(row.access), row.capabilities.join(", ")),
			sortBy: (row) => row.access,
		},
		{ title: "Last used", class: "kv-day", cell: (row) => Day(row.last_used), sortBy: (row) => row.last_used ?? "" },
		{
			title: "Last active",
			class: "kv-day",
			cell: (row) => Day(row.last_active),
			sortBy: (row) => row.last_active ?? "",
		},
	];
}

/** Return all pages as one report. If a page fails, so does the view, because a part is no evidence. */
async function loadReport(request, signal) {
	const rows = [];
	const notes = new Set();
	for (let after = ""; ; ) {
		const { data } = await send({ ...request, body: { ...request.body, after }, signal });
		for (const row of data.rows) rows.push(row);
		for (const note of data.notes) notes.add(note);
		after = data.next;
		if (!after) return { ...data, rows, notes: [...notes] };
	}
}

function download({ path, rows, notes, gaps, complete }) {
	const day = new Date().toISOString().slice(0, 10);
	const name = `access-${path.replaceAll("/", "-")}${day}${complete ? "" : "-incomplete"}.csv`;
	const remarks = [...gaps.map((gap) => `The report is incomplete. ${gap}`), ...notes];
	const lines = [...rows, ...remarks.map((note) => ({ kind: "note", note }))];
	downloadCSV(name, [FIELDS, ...lines.map((row) => FIELDS.map((field) => formatCell(row[field])))]);
}

/** Review a folder of API paths, and return the report's view and its part of the page's header. */
export async function openReport(path, signal) {
	const cli = ["policy", "review", path];
	const request = { label: "Review access", method: "POST", path: REVIEW_PATH, body: { path }, sudo: true, cli };
	const report = await loadReport(request, signal);
	const columns = createColumns();
	const order = { column: "Identity" };
	let filter = "";
	let limit = ROWS_STEP;
	const oninput = (event) => (filter = event.target.value);
	const matches = (row) => FIELDS.some((field) => `${row[field] ?? ""}`.toLowerCase().includes(filter.toLowerCase()));
	const header = () => ({
		actions: Button({ icon: "download", onclick: () => download(report) }, "Download CSV"),
		requests: () => [request],
	});
	function view() {
		const rows = filter ? report.rows.filter(matches) : report.rows;
		return [
			report.notes[0]?.startsWith("No mount") && Notice("warning", report.notes[0]),
			report.gaps.map((gap) => Notice("warning", `This report is incomplete. ${gap}`)),
			h("div", { class: "inline" }, Field({ id: "filter", label: "Filter", type: "search", value: filter, oninput })),
			rows.length > 0 && Table({ label: "Access", columns, rows, order, limit }),
			rows.length > limit && h("div", null, Button({ onclick: () => (limit += ROWS_STEP) }, "Show more")),
			h("p", { class: "muted" }, `${Math.min(rows.length, limit)} of ${pluralize(report.rows.length, "row")}.`),
			h(
				"ul",
				{ class: "muted" },
				report.notes.map((note) => h("li", null, formatTimesIn(note))),
			),
		];
	}
	return { header, view };
}

/** The review of any folder, for an auditor who may not open its mount. */
export default async function openAccessReview({ query, signal }) {
	let report = null;
	let error = "";
	try {
		if (query.path) report = await openReport(query.path, signal);
	} catch (failure) {
		if (failure.status !== 400) throw failure;
		error = failure.message;
	}
	let folder = query.path ?? "";
	const onsubmit = () => navigate(REVIEW_PATH, { path: folder.trim() || "/" });
	const oninput = (event) => (folder = event.target.value);
	return () =>
		Page(
			{ title: "Access review", ...report?.header() },
			h(
				"form",
				{ class: "inline", onsubmit },
				Field({ id: "folder", label: "Folder", value: folder, placeholder: "secret/prod/", error, oninput }),
				Button({ kind: "primary", type: "submit" }, "Review"),
			),
			report?.view() ?? Muted("Lists everyone who has access below a folder. Leave it empty for the whole namespace."),
		);
}
