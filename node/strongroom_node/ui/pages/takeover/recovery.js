// The report of the recovery that created this cluster.

import { Badge, Button, Notice } from "../../components/basics.js";
import { downloadCSV } from "../../components/files.js";
import { Page, Section } from "../../components/page.js";
import { Moment } from "../../components/record.js";
import { Properties, Table } from "../../components/table.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { ReportLists } from "../backups/restore_report.js";

const ROWS_MAX = 100;

/** The report's lists: name, title, and the title and field of the second column. */
const SECTIONS = [
	["rotated_credentials", "Credentials that were rotated later"],
	["missing_keys", "Missing keys", "Versions", "versions"],
	["unrevoked_leases", "Leases to revoke in the external system", "Account", "account"],
	["later_changes", "Later changes", "Change", "operation"],
];

const CREDENTIAL_HEADINGS = {
	returned_with_credentials: "Deleted later, and back with the credentials of the recovered time",
	returned_soft_deleted: "Deleted later, and back as soft-deleted",
	kept: "Created later, and kept",
	changed: "Changed later, and kept",
	unchanged: "In their latest state, because of their plugin",
};

export const RECOVERY_ACTIVATION_TEXT = [
	"Stop the old cluster for good first. This cluster then revokes expired leases, and after -only-revocations those ",
	"issued since the recovered time. It also rotates passwords, which the old cluster would not know.",
];

const Credentials = (credentials) =>
	Section(
		{ title: "Credentials" },
		h("p", { class: "muted" }, "Later tokens, leases, users, keys, mounts and policies were kept, even an intruder's."),
		ReportLists(credentials, "recovery-credentials.csv", CREDENTIAL_HEADINGS),
	);

function Findings(report, section) {
	const [name, title, detailTitle, field] = section;
	const entries = report[name];
	if (!entries?.length) return null;
	const columns = [{ title: "Path", cell: ({ path }) => h("code", null, path) }];
	if (field) columns.push({ title: detailTitle, cell: (entry) => entry[field] });
	const rows = [columns.map((column) => column.title), ...entries.map(Object.values)];
	const onclick = () => downloadCSV(`recovery-${name}.csv`, rows);
	return Section(
		{ title, actions: Button({ icon: "download", onclick }, "Export CSV") },
		Table({ label: title, rows: entries, limit: ROWS_MAX, columns }),
		entries.length > ROWS_MAX && h("p", { class: "muted" }, `These are the first ${ROWS_MAX}. The CSV file has all.`),
	);
}

const Overview = ({ source, recovered, later, revoked, converted_at: recoveredAt, activated_at: activatedAt }) =>
	Properties([
		["State as of", Moment(recovered.time)],
		["Snapshot", h("code", null, source.snapshot)],
		["Recovered", Moment(recoveredAt)],
		activatedAt && ["Activated", Moment(activatedAt)],
		later && ["Later changes known until", Moment(later.time)],
		later && [
			"Revoked again",
			`${pluralize(revoked.tokens, "token")}, ${pluralize(revoked.certificates, "certificate")}`,
		],
	]);

/** Draw the data of `sys/takeover` after a recovery. `activate` is false if the user cannot activate the cluster. */
export const RecoveryPage = (report, requests, activate) =>
	Page(
		{
			title: "Recovery",
			badge: report.state === "held" ? Badge("warning", "On hold") : Badge("ok", "Active"),
			requests: () => requests,
			actions: activate && Button({ kind: "primary", onclick: activate }, "Activate the cluster"),
		},
		report.warnings.map((warning) => Notice("warning", `Warning: ${warning}.`)),
		Overview(report),
		report.credentials && Credentials(report.credentials),
		SECTIONS.map((section) => Findings(report, section)),
	);
