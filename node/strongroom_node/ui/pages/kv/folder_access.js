// The access review of a folder: each entity, role and token that has access below it, and its last use.

import { send } from "../../api.js";
import { Badge, Button, Field, Muted, Notice } from "../../components/basics.js";
import { downloadCSV } from "../../components/files.js";
import { Page } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { formatLabel, formatTimesIn, pluralize } from "../../format.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { describeFolderHeader, loadFolderCapabilities, REVIEW_PATH } from "./folder.js";

const ROWS_STEP = 200;
const FIELDS = ["identity", "kind", "path", "capabilities", "access", "policy", "via", "last_used", "last_active"];

/** Spell out invisible characters, with which one name could pass for another. */
const escapeControls = (text) =>
	text.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, (character) => `\\u${character.codePointAt(0).toString(16).padStart(4, "0")}`);
const formatCell = (value) => escapeControls(Array.isArray(value) ? value.join(" ") : (value ?? ""));

const Lines = (first, second) => h("div", null, h("div", null, first), second && h("div", { class: "muted" }, second));
const Day = (day) => (/^\d/.test(day) ? day : Muted(day ? "Unknown" : "None"));

function Identity({ identity, kind, entity_id }) {
	const path = ["role", "group"].includes(kind) ? identity : entity_id && `identity/entity/id/${entity_id}`;
	const name = escapeControls(identity);
	return Lines(path ? h("a", { href: link(path) }, name) : name, formatLabel(kind));
}

const Rule = ({ path, policy, via }) =>
	Lines(h("code", null, escapeControls(path)), [
		h("a", { class: "kv-policy", href: link(`sys/policies/acl/${policy}`) }, escapeControls(policy)),
		via && via !== policy && ` via ${escapeControls(via)}`,
	]);
const Access = ({ access, capabilities }) =>
	Lines(Badge(access === "allowed" ? "ok" : "", formatLabel(access)), capabilities.join(", "));
const COLUMNS = [
	{ title: "Identity", cell: Identity, sortBy: (row) => `${row.kind} ${row.identity}` },
	{ title: "Rule", cell: Rule, sortBy: (row) => row.path },
	{ title: "Access", cell: Access, sortBy: (row) => row.access },
	{ title: "Last used", class: "kv-day", cell: (row) => Day(row.last_used), sortBy: (row) => row.last_used ?? "" },
	{
		title: "Last active",
		class: "kv-day",
		cell: (row) => Day(row.last_active),
		sortBy: (row) => row.last_active ?? "",
	},
];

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

function download({ path, rows, complete }) {
	const day = new Date().toISOString().slice(0, 10);
	const name = `access-${path.replaceAll("/", "-")}${day}${complete ? "" : "-incomplete"}.csv`;
	downloadCSV(name, [FIELDS, ...rows.map((row) => FIELDS.map((field) => formatCell(row[field])))]);
}

export async function openFolderAccess({ signal }, folder) {
	const body = { path: folder.api.data };
	const cli = ["policy", "review", body.path];
	const request = { label: "Review access", method: "POST", path: REVIEW_PATH, body, sudo: true, cli };
	const [can, report] = await Promise.all([loadFolderCapabilities(folder), loadReport(request, signal)]);
	const order = { column: "Identity" };
	let filter = "";
	let limit = ROWS_STEP;
	const oninput = (event) => (filter = event.target.value);
	const matches = (row) => FIELDS.some((field) => `${row[field] ?? ""}`.toLowerCase().includes(filter.toLowerCase()));
	return () => {
		const rows = filter ? report.rows.filter(matches) : report.rows;
		return Page(
			{
				...describeFolderHeader(folder, can, "access"),
				actions: Button({ icon: "download", onclick: () => download(report) }, "Download CSV"),
				requests: () => [request],
			},
			report.gaps.map((gap) => Notice("warning", `This report is incomplete. ${gap}`)),
			h("div", { class: "inline" }, Field({ id: "filter", label: "Filter", type: "search", value: filter, oninput })),
			rows.length > 0 && Table({ label: "Access", columns: COLUMNS, rows, order, limit }),
			rows.length > limit && h("div", null, Button({ onclick: () => (limit += ROWS_STEP) }, "Show more")),
			h(
				"p",
				{ class: "muted" },
				`${Math.min(rows.length, limit)} of ${pluralize(report.rows.length, "row")}. `,
				report.notes.map((note) => `${formatTimesIn(note)} `),
			),
		);
	};
}
