// The schedules of automatic snapshots with their latest results, and the latest failover drill.

import { list, loadCapabilities, read } from "../../api.js";
import { hasEndpoint } from "../../catalog.js";
import { Badge, Notice } from "../../components/basics.js";
import { CodeBlock, Empty, Page, Section, Time } from "../../components/page.js";
import { Properties } from "../../components/table.js";
import { formatLabel, formatSpan } from "../../format.js";
import { h } from "../../render.js";
import { isClustered } from "../cluster/monitor.js";

const CONFIG = "sys/storage/raft/snapshot-auto/config/";
const STATUS = "sys/storage/raft/snapshot-auto/status/";
const DRILL = "sys/drill";
const POLL_INTERVAL_MS = 10_000;
const VERIFICATIONS = { good: "ok", bad: "danger", not_verified: "warning" };

async function load(signal) {
	const { keys } = await list(CONFIG, {}, signal);
	const can = await loadCapabilities([DRILL, ...keys.flatMap((name) => [CONFIG + name, STATUS + name])]);
	const readIfAllowed = (path) => (can(path, "read", "sudo") ? read(path, {}, signal) : null);
	const [drill, ...schedules] = await Promise.all([
		hasEndpoint(DRILL) && readIfAllowed(DRILL),
		...keys.map(async (name) => ({
			name,
			config: await readIfAllowed(CONFIG + name),
			status: await readIfAllowed(STATUS + name),
		})),
	]);
	return { drill, schedules, error: null };
}

function ScheduleBadge(status) {
	if (status.consecutive_errors) return Badge("danger", "Failed");
	if (status.snapshot_start) return Badge("info", "Saving");
	return status.last_snapshot_end ? Badge("ok", "Saved") : Badge("", "No snapshot yet");
}

function Schedule({ name, config, status }) {
	const result = status?.verified_result;
	return h(
		"div",
		{ class: "stack tight", key: name },
		h("div", { class: "row" }, h("h3", null, name), status && ScheduleBadge(status)),
		status?.consecutive_errors > 0 && Notice("danger", status.last_snapshot_error),
		Properties([
			[
				"Last snapshot",
				!status
					? "Your token may not read the status."
					: status.last_snapshot_end
						? Time(status.last_snapshot_end)
						: "None",
			],
			status?.last_snapshot_url && ["File", h("code", null, status.last_snapshot_url)],
			result && [
				"Verification",
				[
					Badge(VERIFICATIONS[result] ?? "", formatLabel(result)),
					" ",
					status.verified_time && Time(status.verified_time),
					h("p", null, status.verified_error),
				],
			],
			status?.next_snapshot_start && ["Next snapshot", Time(status.next_snapshot_start)],
			config && ["Schedule", `Every ${formatSpan(config.interval).replace(/^1 /, "")}, retaining ${config.retain}`],
		]),
	);
}

const Drill = ({ ready, reason, latest }) =>
	Section(
		{ title: "Failover drill" },
		Properties([
			["Readiness", ready ? Badge("ok", "A standby can take over") : [Badge("warning", "Not ready"), " ", reason]],
			[
				"Last drill",
				latest
					? [
							Badge({ completed: "ok", aborted: "warning" }[latest.state] ?? "info", formatLabel(latest.state)),
							` ${latest.kind} of ${latest.node}, `,
							Time(latest.start_time),
							latest.successor && `; ${latest.successor} took over`,
							latest.abort_reason && `: ${latest.abort_reason}`,
						]
					: "None",
			],
			["Start a drill", CodeBlock("strongroom operator drill step-down", "drill command")],
		]),
	);

export default async function openBackups(page) {
	const title = "Backups and drills";
	if (!(await isClustered())) {
		return () =>
			Page(
				{ title },
				Empty({
					icon: "archive",
					title: "This storage has no snapshots",
					text: "Snapshots and drills need raft, postgresql or mysql storage.",
				}),
			);
	}
	const state = await load(page.signal);
	page.every(POLL_INTERVAL_MS, async () => Object.assign(state, await load(page.signal).catch((error) => ({ error }))));
	const requests = () => [
		...state.schedules.map(({ name }) => ({
			label: `Status of ${name}`,
			method: "GET",
			path: STATUS + name,
			sudo: true,
		})),
		{ label: "List the schedules", method: "LIST", path: CONFIG, sudo: true },
		state.drill && { label: "Status of drills", method: "GET", path: DRILL, sudo: true },
	];
	return () =>
		Page(
			{ title, requests },
			state.error && Notice("danger", `This page is out of date: ${state.error.message}`),
			state.schedules.length
				? Section({ title: "Snapshots" }, h("div", { class: "stack" }, state.schedules.map(Schedule)))
				: Empty({
						icon: "archive",
						title: "No snapshots are scheduled",
						command: `strongroom write ${CONFIG}daily interval=24h retain=7 storage_type=local path_prefix=daily local_max_space=10GB`,
					}),
			state.drill && Drill(state.drill),
		);
}
