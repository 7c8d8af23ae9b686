// The key/value secrets that were neither read nor written for some days.

import { send } from "../../api.js";
import { Muted } from "../../components/basics.js";
import { Empty, Time } from "../../components/page.js";
import { startScan } from "../../components/scan.js";
import { Table } from "../../components/table.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { buildRequest, Report, ROWS_MAX, selectChoice } from "./frame.js";

const CHOICES = ["30", "90", "180", "365"].map((days) => [days, `Unused for ${days} days`]);

const OptionalTime = (time, fallback) => (time ? Time(time) : Muted(fallback));

const COLUMNS = [
	{ title: "Secret", sortBy: (row) => row.path, cell: ({ path }) => h("a", { class: "mono", href: link(path) }, path) },
	{
		title: "Last written",
		sortBy: (row) => row.updated_time,
		cell: (row) => OptionalTime(row.updated_time, "Unknown"),
	},
	{
		title: "Last read",
		sortBy: (row) => row.last_read,
		cell: (row) => OptionalTime(row.last_read, "Not since counting began"),
	},
];

/** @param {any} page */
export async function openStale(page) {
	const { signal } = page;
	const days = selectChoice(page.query.days, CHOICES, "90");
	const request = buildRequest("stale", { days, limit: ROWS_MAX }, "List the stale secrets");
	let warnings = [];
	const scan = startScan({
		signal,
		pageSize: ROWS_MAX,
		async step(after) {
			const response = await send({ ...request, query: { ...request.query, after }, signal });
			warnings = response.warnings;
			return { items: response.data.results, next: response.data.next };
		},
	});
	await scan.started;
	const order = {};
	const listRows = () => [
		["Secret", "Last written", "Last read"],
		...scan.items.map((row) => [row.path, row.updated_time, row.last_read]),
	];
	const Secrets = (rows) => [
		h("p", { class: "muted" }, "An application with a cache may still depend on these secrets."),
		Table({ label: "Stale secrets", columns: COLUMNS, rows, key: (row) => row.path, order }),
	];
	const text = `Every secret that your token may list was read or written in the last ${days} days.`;
	const period = { name: "days", value: days, choices: CHOICES };
	return () =>
		Report(
			page,
			// A file of only the loaded rows would look complete.
			{ period, requests: [request], warnings, listRows: scan.items.length && !scan.next ? listRows : null },
			scan.view(Secrets, () => Empty({ icon: "ok", title: "No stale secrets", text })),
		);
}
