// The mounts and paths that receive most of a caller's requests.

import { Bar } from "../../components/chart.js";
import { Section } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { CountColumn } from "./frame.js";

export const BUSIEST_ROWS_MAX = 10;

function Ranking(label, title, rows) {
	const max = Math.max(...rows.map((row) => row.requests));
	const columns = [
		{ title, class: "usage-path", cell: ({ path }) => h("code", null, path) },
		{ title: "Requests", cell: ({ requests }) => Bar({ value: requests, max }) },
		CountColumn("denied", "Denied"),
		CountColumn("over_quota", "Over quota"),
	];
	return rows.length > 0 && Table({ label, columns, rows, key: (row) => row.path });
}

/**
 * Draw a response of `sys/usage/paths`.
 * @param {{mounts: any[], paths: any[], totals: {requests: number, hidden: number}}} data
 */
export const BusiestPaths = ({ mounts, paths, totals }) =>
	totals.requests > 0 &&
	Section(
		{ title: "Busiest mounts and paths" },
		Ranking("Busiest mounts", "Mount", mounts),
		Ranking("Busiest paths", "Path", paths),
		totals.hidden > 0 &&
			h("p", { class: "muted" }, `Your token may not see the paths of ${pluralize(totals.hidden, "request")}.`),
	);
