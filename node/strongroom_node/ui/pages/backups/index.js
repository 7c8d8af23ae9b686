// Backups and drills: the schedules of automatic snapshots, disaster recovery, snapshot files, and failover drills.

import { list, loadCapabilities, PREVIEW, read } from "../../api.js";
import { hasEndpoint } from "../../catalog.js";
import { POLL_INTERVAL_MS, watchStatus } from "../../components/live_status.js";
import { Empty, Page } from "../../components/page.js";
import { formatRule } from "../../copy_as.js";
import { loadNodeNames } from "../../node_names.js";
import { isClustered } from "../cluster/monitor.js";
import { createDrillSection } from "./drill.js";
import { DRILL, DRILL_KEY } from "./drill_load.js";
import { createBackUpButton, MARKER } from "./now.js";
import { loadSeals, RECOVERY_DRILL, Recovery } from "./recovery.js";
import { LatestRestore, REPORT } from "./restore_report.js";
import { AddButton, CONFIG, isPending, NEW_SCHEDULE, Schedules, STATUS } from "./schedules.js";
import { createFileSection, DRY_RUN, FORCE, SNAPSHOT, VERIFY } from "./snapshot_file.js";

const TITLE = "Backups and drills";
const PENDING_INTERVAL_MS = 1000; // while a snapshot is being saved or verified

// `Recovery` shows it beside its schedule, also when a poll finds it.
const RETENTION_WARNING = /^expired backups were not deleted.*/s;

async function load(signal, options) {
	const { keys } = await list(CONFIG, {}, signal, options);
	const can = await loadCapabilities([
		...[DRILL, DRILL_KEY, RECOVERY_DRILL, MARKER, SNAPSHOT, VERIFY, FORCE, DRY_RUN, REPORT, NEW_SCHEDULE],
		...keys.flatMap((name) => [CONFIG + name, STATUS + name]),
	]);
	const readIfAllowed = (path) =>
		can(path, "read", "sudo") ? read(path, {}, signal, { ...options, ownWarnings: RETENTION_WARNING }) : null;
	const [leader, drill, recoveryDrill, seals, ...schedules] = await Promise.all([
		read("sys/leader", {}, signal),
		hasEndpoint(DRILL) && readIfAllowed(DRILL),
		hasEndpoint(RECOVERY_DRILL) && readIfAllowed(RECOVERY_DRILL),
		loadSeals(signal),
		...keys.map(async (name) => ({
			name,
			config: await readIfAllowed(CONFIG + name),
			status: await readIfAllowed(STATUS + name),
		})),
	]);
	await loadNodeNames(Object.keys(drill?.api_addresses ?? {}));
	return { can, leader, drill, recoveryDrill, seals, schedules };
}

const formatReadRule = (path) => formatRule(path, ["read", "sudo"]);

const listRequests = ({ schedules, drill, restoreReport }) => [
	...schedules.map(({ name }) => ({
		label: `Status of ${name}`,
		method: "GET",
		path: STATUS + name,
		sudo: true,
		cli: ["operator", "backup", "status", name],
		cliRules: [CONFIG + name, RECOVERY_DRILL].map(formatReadRule),
	})),
	{
		label: "List the schedules",
		method: "LIST",
		path: CONFIG,
		sudo: true,
		cli: ["operator", "backup", "list"],
		cliRules: [formatReadRule(`${CONFIG}*`)],
	},
	{
		label: "Save a snapshot",
		method: "GET",
		path: SNAPSHOT,
		cli: ["operator", "raft", "snapshot", "save", "backup.snap"],
	},
	restoreReport && { label: "Report of the latest restore", method: "GET", path: REPORT },
	drill && { label: "Status of drills", method: "GET", path: DRILL, sudo: true },
];

export default async function openBackups(page) {
	if (!(await isClustered())) {
		const text =
			"Snapshots and drills need raft, postgresql or mysql storage. To back up file storage, stop the server and " +
			"copy its directory. “strongroom operator migrate” moves that data to raft, which also works on one node.";
		return () => Page({ title: TITLE }, Empty({ icon: "archive", title: "This storage has no snapshots", text }));
	}
	function getIntervalMs() {
		if (drills?.isRunning()) return Infinity;
		return state.schedules.some(isPending) ? PENDING_INTERVAL_MS : POLL_INTERVAL_MS;
	}
	const loadState = async (options) => Object.assign(state, await load(page.signal, options));
	const live = watchStatus(page.signal, loadState, getIntervalMs);
	/** @type {any} */
	const state = { restoreReport: null, live, refresh: live.refresh };
	let drills = null;
	await live.start();
	// It can have many paths, so it is not polled. An active node of the previous release has none.
	if (state.can(REPORT, "read")) state.restoreReport = await read(REPORT, {}, page.signal, PREVIEW).catch(() => null);
	const files = createFileSection(state, page.signal);
	const BackUpButton = createBackUpButton(state, files.saveAndVerify, page.signal);
	drills = createDrillSection(state, page);
	return () =>
		Page(
			{
				title: TITLE,
				requests: () => listRequests(state),
				actions: [BackUpButton(), state.schedules.length > 0 && AddButton(state)],
			},
			live.view(Schedules(state), Recovery(state)),
			files.view(),
			state.restoreReport && LatestRestore(state.restoreReport),
			state.drill && drills.view(),
		);
}
