// The writes that the last promotion lost.

import { Button, Notice } from "../../components/basics.js";
import { downloadCSV } from "../../components/files.js";
import { Section } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { formatLabel, formatTime, pluralize } from "../../format.js";
import { h } from "../../render.js";

const ROWS_MAX = 100;

function Summary({ exact, changes, last_time: time }) {
	if (exact && !changes.length) return Notice("ok", "No write was lost.");
	if (exact)
		return Notice(
			"warning",
			`${pluralize(changes.length, "change was", "changes were")} lost. Repeat what is still needed.`,
		);
	return Notice(
		"warning",
		`Writes ${time ? `after ${formatTime(time)} ` : ""}may be lost. Keep clients away from the old primary. `,
		"Once it responds, it is fenced and lists them here.",
	);
}

const Code = (text) => h("code", null, text);

/** Draw the data of `sys/replication/dr/lost`. */
export function LossReport(report) {
	const { changes, unrevoked_leases: leases, snapshot } = report;
	if (!report.exact && !report.last_index && !changes.length && !snapshot) return null; // no report at this site
	const rows = [
		["Path", "Lost change", "Account"],
		...changes.map(({ path, operation }) => [path, operation, ""]),
		...leases.map(({ lease_id: id, account }) => [id, "unrevoked lease", account]),
	];
	const onclick = () => downloadCSV("lost-writes.csv", rows);
	return Section(
		{ title: "Last promotion", actions: rows.length > 1 && Button({ icon: "download", onclick }, "Export CSV") },
		Summary(report),
		changes.length > 0 &&
			Table({
				label: "Lost changes",
				rows: changes,
				limit: ROWS_MAX,
				columns: [
					{ title: "Path", cell: ({ path }) => Code(path) },
					{ title: "Lost change", cell: ({ operation }) => formatLabel(operation) },
				],
			}),
		leases.length > 0 && [
			Notice("danger", "These credentials stay valid until you delete them in their external systems."),
			Table({
				label: "Unrevoked leases",
				rows: leases,
				limit: ROWS_MAX,
				columns: [
					{ title: "Account", cell: ({ account }) => account },
					{ title: "Lease", cell: ({ lease_id: id }) => Code(id) },
				],
			}),
		],
		Math.max(changes.length, leases.length) > ROWS_MAX &&
			h("p", { class: "muted" }, `A table shows its first ${ROWS_MAX} rows. The CSV file has all.`),
		snapshot && h("p", null, "The lost values are in ", Code(snapshot), ` on ${report.snapshot_node}.`),
	);
}
