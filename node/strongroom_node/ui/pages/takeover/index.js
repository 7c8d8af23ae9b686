// The report of the takeover that created this cluster, and the end of its hold.

import { loadCapabilities, read, write } from "../../api.js";
import { Badge, Button, Muted } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { downloadCSV } from "../../components/files.js";
import { Empty, Page, Section, Time } from "../../components/page.js";
import { Moment } from "../../components/record.js";
import { announce } from "../../components/status.js";
import { Properties } from "../../components/table.js";
import { formatLabel, pluralize } from "../../format.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";
import { RECOVERY_ACTIVATION_TEXT, RecoveryPage } from "./recovery.js";

const TAKEOVER = "sys/takeover";
const ACTIVATE = `${TAKEOVER}/activate`;
const PATHS_MAX = 20; // for each reason, as the command prints them
const REASONS_MAX = 100;
const REQUESTS = [
	{ label: "Read the report", method: "GET", path: TAKEOVER },
	{
		label: "Activate the cluster",
		method: "POST",
		path: ACTIVATE,
		sudo: true,
		cli: ["operator", "activate", "-yes"],
		operands: [],
	},
];

const countExpired = ({ due }) => Object.values(due.expired_leases).reduce((sum, count) => sum + count, 0);

function describeActivation(report) {
	const { product } = report.source;
	return [
		`Stop ${product} for good first. This cluster then revokes ${pluralize(countExpired(report), "lease")} that had `,
		`expired, and any that have expired since. It also rotates passwords, which ${product} would not know.`,
	];
}

async function activate(text) {
	const isActivated = await confirmAction({
		title: "Activate this cluster?",
		text,
		name: "activate",
		action: "Activate",
		run: () => write(ACTIVATE),
	});
	if (!isActivated) return;
	announce("Activated the cluster.");
	reload();
}

function Due({ due }) {
	const leases = Object.entries(due.expired_leases).map(([mount, count]) =>
		h("p", null, `${count.toLocaleString("en")} in `, h("code", null, mount)),
	);
	return Section(
		{ title: "What the activation starts" },
		Properties([
			["Revoking expired leases", leases.length ? leases : "None had expired at the takeover"],
			[
				"Scheduled rotation",
				!due.next_rotation
					? "None"
					: new Date(due.next_rotation) < new Date()
						? "Overdue, so it starts at once"
						: ["The first is due ", Time(due.next_rotation)],
			],
		]),
	);
}

/** Draw `{path, reason}` entries, grouped by their reason. */
function Findings(title, entries, name, empty) {
	const groups = [...Map.groupBy(entries, ({ reason }) => reason)];
	const onclick = () =>
		downloadCSV(`takeover-${name}.csv`, [["Path", "Reason"], ...entries.map(({ path, reason }) => [path, reason])]);
	const More = (count) => count > 0 && Muted(`and ${count.toLocaleString("en")} more in the CSV file`);
	const Group = ([reason, members]) =>
		h(
			"li",
			{ class: "stack tight" },
			h("p", null, reason),
			h(
				"div",
				{ class: "row" },
				members.slice(0, PATHS_MAX).map(({ path }) => h("code", { class: "chip" }, path)),
				More(members.length - PATHS_MAX),
			),
		);
	return Section(
		{ title, actions: entries.length > 0 && Button({ icon: "download", onclick }, "Export CSV") },
		entries.length
			? h("ul", { class: "takeover-findings" }, groups.slice(0, REASONS_MAX).map(Group))
			: h("p", { class: "muted" }, empty),
		More(groups.slice(REASONS_MAX).flatMap(([, members]) => members).length),
	);
}

const Carried = ({ items }) =>
	Section(
		{ title: "Carried" },
		h(
			"dl",
			{ class: "takeover-counts" },
			Object.entries(items).map(([kind, count]) =>
				h("div", null, h("dt", null, formatLabel(kind)), h("dd", null, count.toLocaleString("en"))),
			),
		),
	);

function Overview({ source, records, converted_at: convertedAt, activated_at: activatedAt }) {
	const [total, carried, obsolete, omitted] = ["total", "carried", "obsolete", "omitted"].map((name) =>
		records[name].toLocaleString("en"),
	);
	return Properties([
		["Source", [source.product, source.version, source.cluster_name && `(${source.cluster_name})`].join(" ")],
		source.newest_record && ["Its latest write", Moment(source.newest_record)],
		["Taken over", Moment(convertedAt)],
		activatedAt && ["Activated", Moment(activatedAt)],
		["Records", `${total}: ${carried} carried, ${obsolete} obsolete, ${omitted} omitted`],
	]);
}

export default async function openTakeover(page) {
	const title = "Takeover";
	const [report, can] = await Promise.all([read(TAKEOVER, {}, page.signal), loadCapabilities([ACTIVATE])]);
	if (!report) {
		const text = "This page has the report of a cluster that “operator takeover” has created from Vault or OpenBao.";
		return () => Page({ title }, Empty({ icon: "swap", title: "No takeover created this cluster", text }));
	}
	const isHeld = report.state === "held";
	const canActivate = isHeld && can(ACTIVATE, "update", "sudo");
	if (report.origin === "recovery")
		return () => RecoveryPage(report, REQUESTS, canActivate && (() => activate(RECOVERY_ACTIVATION_TEXT)));
	return () =>
		Page(
			{
				title,
				badge: isHeld ? Badge("warning", "On hold") : Badge("ok", "Active"),
				summary: isHeld && `Until you activate this cluster, you can return to ${report.source.product}.`,
				requests: () => REQUESTS,
				actions:
					canActivate &&
					Button({ kind: "primary", onclick: () => activate(describeActivation(report)) }, "Activate the cluster"),
			},
			Overview(report),
			isHeld && Due(report),
			Findings("Omitted", report.omitted, "omitted", "Nothing was omitted."),
			Findings("Behaves differently", report.changed, "changed", "No difference was found."),
			Carried(report),
		);
}
