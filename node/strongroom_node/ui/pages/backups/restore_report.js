// The report of a restore: the paths that did not simply become the snapshot's. A dry run and a recovery have it too.

import { Button } from "../../components/basics.js";
import { downloadCSV } from "../../components/files.js";
import { Section } from "../../components/page.js";
import { Moment } from "../../components/record.js";
import { Properties } from "../../components/table.js";
import { buildManualURL } from "../../manual.js";
import { h } from "../../render.js";

export const REPORT = "sys/storage/raft/snapshot-report";
const INTRUSION_PAGE = "operations/backup-and-restore#restore-after-an-intrusion";

/** A longer list would make every redraw of the page slow. */
const PATHS_MAX = 100;

const HEADINGS = {
	returned_with_credentials: "Returned with the snapshot's credentials",
	returned_soft_deleted: "Returned soft-deleted",
	still_deleted: "Still deleted",
	kept: "Younger than the snapshot, and kept",
	changed: "Changed since the snapshot, and kept",
	renamed: "At another path",
	unchanged: "Not restored, because of their plugin",
};

/** Split the warning header of a restore, whose line breaks are escaped. Omit the report's summary if it is shown. */
export function splitWarning(header, isReportShown) {
	const starts = ["A restore logs nobody out", ...Object.values(HEADINGS)];
	return header.split("\\n").filter((line) => !(isReportShown && starts.some((start) => line.startsWith(start))));
}

const Paths = (paths) =>
	h(
		"ul",
		{ class: "backups-paths" },
		paths.slice(0, PATHS_MAX).map((path) => h("li", null, h("code", null, path))),
		paths.length > PATHS_MAX && h("li", { class: "muted" }, `… and ${paths.length - PATHS_MAX} more in the CSV file`),
	);

/** Draw the lists that have a path, and a button that exports all of them. `headings` replaces some of the titles. */
export function ReportLists(report, fileName, headings = {}) {
	const lists = Object.entries({ ...HEADINGS, ...headings }).filter(([name]) => report[name]?.length);
	if (!lists.length) return h("p", { class: "muted" }, "The report names no path.");
	const listRows = () => lists.flatMap(([name, title]) => report[name].map((path) => [title, path]));
	const onclick = () => downloadCSV(fileName, [["Outcome", "Path"], ...listRows()]);
	return [
		lists.map(([name, title]) => h("div", { class: "backups-outcome" }, h("h3", null, title), Paths(report[name]))),
		h("div", null, Button({ icon: "download", onclick }, "Export CSV")),
	];
}

export const LatestRestore = (report) =>
	Section(
		{ title: "Latest restore" },
		Properties([
			["Restored", Moment(report.restored_at)],
			Date.parse(report.snapshot_created) > 0 && ["Snapshot saved", Moment(report.snapshot_created)],
		]),
		h(
			"p",
			{ class: "muted" },
			"It logged nobody out. After an intrusion, remove the intruder's tokens, users and policies as ",
			h("a", { href: buildManualURL(INTRUSION_PAGE), target: "_blank", rel: "noopener" }, "Restore after an intrusion"),
			" describes.",
		),
		ReportLists(report, "restore-report.csv"),
	);
