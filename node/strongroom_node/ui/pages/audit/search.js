// Who read or changed a path, from the audit logs of all nodes.

import { read } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { SelectField, TextField } from "../../components/job_form.js";
import { Empty, Page, Time } from "../../components/page.js";
import { startScan } from "../../components/scan.js";
import { reportErrors } from "../../components/status.js";
import { formatNode } from "../../node_names.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { AUDIT_PATH } from "../registry.js";
import { Entries, exportEntries, FIND, findEntries, RESULTS } from "./entries.js";

const PERIODS = [
	["1", "Last hour"],
	["24", "Last 24 hours"],
	["168", "Last 7 days"],
	["all", "Whole log"],
];

/** Return whether it is known that no audit device writes a file. */
export const lacksFileDevice = async (can) =>
	can(AUDIT_PATH, "read", "sudo") && !Object.values(await read(AUDIT_PATH)).some((device) => device.type === "file");

// An empty result is evidence only for the nodes and the period that were searched.
const Coverage = (nodes) =>
	[...nodes.values()].map(({ node_id: id, searched_from: time, error }) =>
		error
			? Notice("warning", `The log of ${formatNode(id)} is missing from these results: ${error}`)
			: h(
					"p",
					{ class: "help" },
					`Searched the log of ${formatNode(id) || "this node"}`,
					time && [" back to ", Time(time)],
					".",
				),
	);

const NoDevice = () =>
	Empty({
		icon: "file",
		title: "No audit file to search",
		text: "Requests are recorded from the moment that you enable a file audit device.",
		action: Button({ kind: "primary", href: link(AUDIT_PATH) }, "Set up a device"),
	});

/** A path without a final slash is searched as one object, but may be a folder. */
function suggestFolder(query) {
	if (/[/*]$/.test(query.path)) return {};
	const action = Button(
		{ kind: "primary", href: link(FIND, { ...query, path: `${query.path}/*` }) },
		"Search below it",
	);
	return { text: `Only the path ${query.path} itself was searched. It may be a folder.`, action };
}

function Filters(state) {
	function onsubmit() {
		const path = state.path.trim().replace(/\/$/, "/*") || "*"; // a folder alone would match only its listings
		navigate(FIND, { ...state, path, caller: state.caller.trim() });
	}
	return h(
		"form",
		{ class: "full audit-filters", onsubmit },
		TextField(state, "path", "Path", { class: "mono", placeholder: "secret/team/db or secret/*" }),
		TextField(state, "caller", "Caller", { placeholder: "Name, role or address" }),
		SelectField(state, "result", "Result", [["", "Any"], ...Object.keys(RESULTS)]),
		SelectField(state, "hours", "Period", PERIODS),
		Button({ kind: "primary", type: "submit" }, "Search"),
	);
}

/** @type {(page: any, header: {title: string}, can: Function) => Promise<() => unknown>} */
export async function openSearch({ query, signal }, header, can) {
	const hours = PERIODS.find(([value]) => value === query.hours)?.[0] ?? "24";
	const result = Object.hasOwn(RESULTS, query.result) ? query.result : "";
	const state = { path: query.path ?? "", caller: query.caller ?? "", result, hours };
	const from = hours === "all" ? undefined : new Date(Date.now() - Number(hours) * 3_600_000).toISOString();
	const search = { ...state, from };
	const requests = () => [
		{
			label: "Search",
			method: "POST",
			path: FIND,
			body: { path: state.path || "*", from },
			sudo: true,
			cli: ["audit", "find", ...(from ? [`-from=${hours}h`] : []), state.path || "*"],
		},
	];
	if (await lacksFileDevice(can)) return () => Page({ ...header, requests }, NoDevice());
	const progress = { nodes: new Map(), gaps: new Set(), warnings: [], isExporting: false };
	async function step(after) {
		const page = await findEntries(search, { after, signal });
		for (const node of page.nodes) progress.nodes.set(node.node_id, node);
		for (const gap of page.gaps) progress.gaps.add(gap);
		progress.warnings = page.warnings;
		return page;
	}
	const scan = search.path && startScan({ signal, step });
	await scan?.started;
	const onclick = reportErrors(async () => {
		progress.isExporting = true;
		await exportEntries(search, signal)
			.catch((error) => signal.aborted || Promise.reject(error))
			.finally(() => (progress.isExporting = false));
	});
	const Export = () =>
		scan?.items?.length > 0 && Button({ icon: "download", busy: progress.isExporting, onclick }, "Export CSV");
	const text = "Enter its path, or leave the path empty for all requests. All nodes search their audit logs.";
	return () =>
		Page(
			{ ...header, requests, actions: Export() },
			Filters(state),
			progress.gaps.size > 0 &&
				Notice(
					"warning",
					[...progress.gaps].map((gap) => h("p", null, gap)),
				),
			progress.warnings.map((warning) => Notice("warning", warning)),
			scan
				? scan.view(
						(entries) => Entries(entries, can),
						() =>
							Empty({
								icon: "search",
								title: `No matching requests in ${progress.gaps.size ? "the available records" : "this period"}`,
								...suggestFolder(query),
							}),
					)
				: Empty({ icon: "eye", title: "Who accessed a secret?", text }),
			h("div", { class: "stack tight" }, Coverage(progress.nodes)),
		);
}
