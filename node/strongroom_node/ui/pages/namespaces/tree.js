// The tree of namespaces. A branch is loaded when it is expanded.

import { list, loadCapabilities, write } from "../../api.js";
import { refreshNamespaces } from "../../catalog.js";
import { Button, focus } from "../../components/basics.js";
import { openDialog } from "../../components/dialog.js";
import { JobForm, PATH_SEGMENT, TextField } from "../../components/job_form.js";
import { Empty, Page } from "../../components/page.js";
import { announce, reportErrors } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { NAMESPACES, RESOURCES, resolveNamespace, State, USAGE, Usage } from "./usage.js";

const ROWS_MAX = 200;
const FILTER_FROM = 10;

/** Return the children of the namespace at the relative path `parent`. */
async function loadChildren(parent, depth, signal) {
	const canHere = await loadCapabilities([parent + USAGE]);
	const [{ keys, key_info: records }, usage] = await Promise.all([
		list(parent + NAMESPACES, {}, signal),
		canHere(parent + USAGE, "list") ? list(parent + USAGE, {}, signal) : null,
	]);
	const rows = keys.map((key) => ({
		...records[key],
		key,
		parent,
		depth,
		usage: usage?.key_info[key],
		children: null,
	}));
	// A locked namespace rejects the listing of its children.
	const branches = rows.filter((row) => row.usage?.namespaces !== 0 && !row.locked && !row.tainted);
	const can = await loadCapabilities(branches.map((row) => parent + row.key + NAMESPACES));
	for (const row of branches) row.isExpandable = can(parent + row.key + NAMESPACES, "list");
	return rows;
}

const flatten = (rows) => rows.flatMap((row) => [row, ...flatten(row.children ?? [])]);

function Name(row, signal) {
	const name = row.key.slice(0, -1);
	const onclick = reportErrors(async () => {
		row.children = row.children ? null : await loadChildren(row.parent + row.key, row.depth + 1, signal);
	});
	const label = `Namespaces in ${row.parent}${name}`;
	return h(
		"div",
		{ class: "namespace-name", style: { "--depth": row.depth } },
		row.isExpandable && Button({ kind: "quiet", icon: "next", label, "aria-expanded": Boolean(row.children), onclick }),
		h("a", { href: link(NAMESPACES + name, { namespace: resolveNamespace(row.parent) }) }, name),
		State(row),
	);
}

function createNamespace() {
	const state = { name: "" };
	async function submit() {
		const name = state.name.trim();
		// A write to an existing namespace would succeed, and erase its metadata.
		const { keys } = await list(NAMESPACES);
		if (keys.includes(`${name}/`)) throw new Error(`The namespace ${name} already exists.`);
		await write(NAMESPACES + name);
		await refreshNamespaces();
		announce(`Created ${name}.`);
		navigate(NAMESPACES + name);
	}
	const help = "It starts empty, without limits. The name becomes part of every path in it, and cannot be changed.";
	return openDialog("Create a namespace", (close) =>
		JobForm(
			{ state, action: "Create", submit, others: Button({ onclick: () => close() }, "Cancel") },
			TextField(state, "name", "Name", { ...PATH_SEGMENT, oncreate: focus, help }),
		),
	);
}

/** @param {any} page */
export async function openTree({ signal }) {
	const anyName = `${NAMESPACES}new`;
	const [roots, can] = await Promise.all([loadChildren("", 0, signal), loadCapabilities([anyName])]);
	const state = { filter: "" };
	const columns = [
		{ title: "Namespace", cell: (row) => Name(row, signal) },
		...(roots.some((row) => row.usage) ? Object.entries(RESOURCES) : []).map(([resource, title]) => ({
			title,
			cell: (row) => Usage(row.usage, resource),
		})),
	];
	function Tree() {
		const rows = flatten(roots.filter((row) => row.key.toLowerCase().includes(state.filter.toLowerCase())));
		const oninput = (event) => (state.filter = event.target.value);
		const filter = { class: "filter", type: "search", "aria-label": "Filter", placeholder: "Filter", oninput };
		const omitted = rows.length > ROWS_MAX ? `The first ${ROWS_MAX} of ${rows.length} are shown. ` : "";
		return [
			roots.length > FILTER_FROM && h("input", { ...filter, value: state.filter }),
			Table({ label: "Namespaces", columns, rows, key: (row) => row.id, limit: ROWS_MAX }),
			h("p", { class: "help" }, omitted, "Usage and limits include the namespaces below."),
		];
	}
	const Create = () =>
		can(anyName, "update") && Button({ kind: "primary", icon: "plus", onclick: createNamespace }, "Create a namespace");
	const header = {
		title: "Namespaces",
		summary: "Each has its own mounts, policies, people and tokens.",
		actions: roots.length > 0 && Create(),
		requests: () => [
			{ label: "List the namespaces", method: "LIST", path: NAMESPACES, cli: ["namespace", "list"] },
			{ label: "List their usage", method: "LIST", path: USAGE },
		],
	};
	const text = "Create one for each team that should manage its own secrets.";
	return () =>
		Page(
			header,
			roots.length ? Tree() : Empty({ icon: "folder", title: "No namespaces here", text, action: Create() }),
		);
}
