// Who read or changed a path, from the audit logs of all nodes.

import { loadCapabilities, read, write } from "../api.js";
import { Badge, Button, Field, Notice, Options } from "../components/basics.js";
import { Empty, Page, Time } from "../components/page.js";
import { startScan } from "../components/scan.js";
import { Table } from "../components/table.js";
import { formatTime } from "../format.js";
import { h } from "../render.js";
import { navigate } from "../router.js";

const PATH = "sys/audit-find";
const title = "Audit log";
const PERIODS = [
	["1", "Last hour"],
	["24", "Last 24 hours"],
	["168", "Last 7 days"],
	["all", "Whole log"],
];

async function lacksFileDevice() {
	const can = await loadCapabilities(["sys/audit"]);
	return (
		can("sys/audit", "read", "sudo") && !Object.values(await read("sys/audit")).some((device) => device.type === "file")
	);
}

function Entries(entries) {
	// Steps overlap in time, and nodes that share a file report the same request.
	const rows = [...new Map(entries.map((entry) => [entry.request_id, entry])).values()].sort(
		(a, b) => Date.parse(b.time) - Date.parse(a.time),
	);
	return Table({
		label: "Requests",
		rows,
		key: (row) => row.request_id,
		columns: [
			{ title: "Time", cell: (row) => h("time", { title: formatTime(row.time) }, new Date(row.time).toLocaleString()) },
			{
				title: "Caller",
				cell: (row) =>
					h(
						"span",
						{ title: row.policies.join(", ") },
						row.display_name || "no valid token",
						row.role && ` (${row.role})`,
					),
			},
			{ title: "Request", cell: (row) => [row.operation, " ", h("code", { class: "muted" }, row.path)] },
			{ title: "Address", cell: (row) => row.remote_address },
			{
				title: "Result",
				cell: (row) =>
					h(
						"span",
						{ title: row.error },
						!row.allowed ? Badge("danger", "Denied") : row.error ? Badge("warning", "Failed") : Badge("", "Allowed"),
					),
			},
		],
	});
}

// An empty result is evidence only for the nodes and the period that were searched.
const Coverage = (nodes) =>
	[...nodes.values()].map(({ node_id: id, searched_from: time, error }) =>
		error
			? Notice("warning", `The log of ${id} is missing from these results: ${error}`)
			: h(
					"p",
					{ class: "help" },
					`Searched the current file of ${id || "this node"}`,
					time && [" back to ", Time(time)],
					".",
				),
	);

export default async function openAudit({ query, signal }) {
	const target = query.path;
	const state = { path: target ?? "", hours: PERIODS.find(([hours]) => hours === query.hours)?.[0] ?? "24" };
	const hasNoDevice = await lacksFileDevice();
	const from = state.hours === "all" ? undefined : new Date(Date.now() - Number(state.hours) * 3_600_000).toISOString();
	const nodes = new Map();
	const scan =
		target &&
		!hasNoDevice &&
		startScan({
			signal,
			async step(after) {
				const { data } = await write(PATH, { path: target, from, after }, signal);
				for (const node of data.nodes) nodes.set(node.node_id, node);
				return { items: data.entries, next: data.next, hidden: data.hidden };
			},
		});
	await scan?.started;
	const requests = () => [
		{
			label: "Search",
			method: "POST",
			path: PATH,
			body: { path: state.path, from },
			sudo: true,
			cli: ["audit", "find", ...(from ? [`-from=${state.hours}h`] : []), state.path || "PATH"],
		},
	];
	if (hasNoDevice) {
		return () =>
			Page(
				{ title, requests },
				Empty({
					icon: "file",
					title: "No audit file to search",
					text: "Requests are recorded from the moment that you enable a file audit device.",
					command: "strongroom audit enable file file_path=/var/log/strongroom/audit.log",
				}),
			);
	}
	const onsubmit = () => navigate(PATH, { path: state.path.trim(), hours: state.hours });
	return () =>
		Page(
			{ title, requests },
			h(
				"form",
				{ class: "full", onsubmit },
				h(
					"div",
					{ class: "query" },
					Field(
						{
							id: "hours",
							label: "Period",
							tag: "select",
							value: state.hours,
							onchange: (event) => (state.hours = event.target.value),
						},
						Options(PERIODS),
					),
					Field({
						id: "path",
						label: "Path",
						class: "mono",
						required: true,
						placeholder: "secret/team/db, or a prefix with *",
						value: state.path,
						oninput: (event) => (state.path = event.target.value),
					}),
					Button({ kind: "primary", type: "submit" }, "Search"),
				),
			),
			scan
				? scan.view(Entries, () => Empty({ icon: "search", title: "No requests in this period" }))
				: Empty({
						icon: "eye",
						title: "Who accessed a secret?",
						text: "Enter its path. All nodes search their audit logs.",
					}),
			h("div", { class: "stack tight" }, Coverage(nodes)),
		);
}
