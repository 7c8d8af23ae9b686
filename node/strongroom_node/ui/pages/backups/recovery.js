// What a disaster recovery depends on: the archived period, the keys, and the last recovery drill.

import { read } from "../../api.js";
import { hasEndpoint } from "../../catalog.js";
import { Badge, Muted, Notice } from "../../components/basics.js";
import { CodeBlock, Section, Time } from "../../components/page.js";
import { Properties } from "../../components/table.js";
import { formatTime } from "../../format.js";
import { h } from "../../render.js";
import { session } from "../../session.js";
import { isRecoverable, Verdict } from "./schedules.js";
import { Timeline } from "./timeline.js";

export const RECOVERY_DRILL = "sys/drill/recovery";

/** Load the health of the seals. It is null for a Shamir seal. */
export const loadSeals = async (signal) =>
	session.seal?.recovery_seal && hasEndpoint(RECOVERY_DRILL) ? read("sys/seal-backend-status", {}, signal) : null;

/** Return whether the loss of one seal's key would make the cluster and its backups unreadable. */
export const dependsOnOneKey = (seals) =>
	!session.seal?.recovery_unseal && seals.backends.filter((backend) => !backend.disabled).length < 2;

const Stack = (items) => h("div", { class: "stack tight" }, items);
const Help = (...content) => h("p", { class: "help" }, content);

// Its text says "the latest snapshot", which is no longer true once the backup is recoverable again.
function LastDefect({ recovery_result: result, last_defect: defect, last_defect_time: time }) {
	if (result !== "good") return Help("The last defect was found ", Time(time), `: ${defect}`);
	const summary = h("summary", null, "A defect that was found ", Time(time), " has been repaired");
	return h("details", { class: "help" }, summary, `The check at that time reported: ${defect}`);
}

function Period({ name, config, status }) {
	const periods = status.recoverable_periods;
	const isCurrent = config.archive_log && isRecoverable(status) && !status.last_archive_error;
	return h(
		"div",
		null,
		!isRecoverable(status) && [Verdict(status), " "],
		name,
		periods.length > 0 && [
			`: ${formatTime(periods[0].from)} to ${formatTime(periods.at(-1).to)}`,
			config.archive_log && periods.length > 1 && `, in ${periods.length} separate periods`,
			Timeline(periods, isCurrent),
		],
		!config.archive_log && Help("Only the times of its snapshots, because it does not archive the log."),
		status.last_defect && LastDefect(status),
		status.last_retention_error && Help(`Expired backups were not deleted: ${status.last_retention_error}`),
		status.last_gap_time && Help("The log had a gap ", Time(status.last_gap_time), "."),
		status.recovery_command && CodeBlock(status.recovery_command, "command"),
	);
}

function Periods(schedules) {
	const backups = schedules.filter(({ config, status }) => config && status);
	if (backups.length) return Stack(backups.map(Period));
	return schedules.length ? Muted("Your token may not read the status.") : "None";
}

function Seal({ name, healthy, configured, disabled, unhealthy_since: since }) {
	if (disabled) return h("div", null, Badge("", "Disabled"), ` ${name}`);
	if (!configured) return h("div", null, Badge("", "Not on this node"), ` ${name}`);
	const badge = healthy ? Badge("ok", "Healthy") : Badge("danger", "Unhealthy");
	return h("div", null, badge, ` ${name}`, since && [", since ", Time(since)]);
}

const LastDrill = (name, latest) => [
	Badge(latest.passed ? "ok" : "danger", latest.passed ? "Passed" : "Failed"),
	` ${name}, `,
	Time(latest.end_time),
	latest.recovered_with.length > 0 &&
		Help(
			`Loss window ${latest.loss_window_seconds.toFixed(1)} s, recovery time ${latest.recovery_seconds.toFixed(1)} s, `,
			`with ${latest.recovered_with.join(", ")}.`,
		),
	latest.problems.map((problem) => Help(problem)),
];

/** Show the last drill of each schedule. */
function LastDrills({ schedules }) {
	const results = Object.entries(schedules);
	if (!results.some(([, result]) => result)) return "None";
	return Stack(
		results.map(([name, result]) => h("div", null, result ? LastDrill(name, result) : [Badge("", "None"), ` ${name}`])),
	);
}

/** Build the command for the first archive. A snapshot's URL has five segments after the schedule's prefix. */
function buildDrillCommand(schedules) {
	const url = schedules.find(({ status }) => status?.archived_time)?.status.last_snapshot_url;
	const source = url?.replace(/(\/[^/]+){5}$/, "").replace("file://", "");
	const config = session.seal?.recovery_seal ? " -config=server.hcl" : "";
	return source && `strongroom operator drill recovery${config} -from='${source.replaceAll("'", "'\\''")}' -yes`;
}

export function Recovery({ schedules, seals, recoveryDrill }) {
	const command = buildDrillCommand(schedules);
	const canRecoveryKeysUnseal = session.seal?.recovery_unseal;
	return Section(
		{ title: "Disaster recovery" },
		seals &&
			dependsOnOneKey(seals) &&
			Notice(
				"warning",
				"This cluster depends on one key. If the seal's key is lost, so are the data and all backups. ",
				"Add a second seal, or create recovery keys with -recovery-unseal.",
			),
		seals &&
			!seals.fully_wrapped &&
			Notice("warning", "A seal has no copy of the current root key, and cannot unseal."),
		Properties([
			["Recoverable period", Periods(schedules)],
			seals && ["Seals", Stack(seals.backends.map(Seal))],
			seals && ["Recovery keys", canRecoveryKeysUnseal ? "Can replace the seals" : "Cannot replace the seals"],
			recoveryDrill && ["Last recovery drill", LastDrills(recoveryDrill)],
		]),
		command && [Help("A drill needs the keys, so it runs in the CLI:"), CodeBlock(command, "command")],
	);
}
