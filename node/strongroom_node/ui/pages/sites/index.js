// The sites: link a secondary, watch its lag, and switch over. A secondary has its own screen (see screen.js).

import { list, loadCapabilities, PREVIEW, read, write } from "../../api.js";
import { Badge, Button, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { watchStatus } from "../../components/live_status.js";
import { NodeLink } from "../../components/node_link.js";
import { Empty, Page, Section } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { link as linkTo } from "../../router.js";
import { discardSession } from "../../session.js";
import { isClustered } from "../cluster/monitor.js";
import { estimateLag } from "./lag.js";
import { createActivation, followPrimary } from "./link.js";
import { LossReport } from "./loss_report.js";
import { Connection, DR, formatLag, isConnected, POLL_INTERVAL_MS, readStatus } from "./replication.js";
import { SITES } from "./role.js";
import { createSecondaryPanel } from "./secondary.js";
import { CATCH_UP_MS_MAX, switchOver, switchScreen } from "./switchover.js";

const HISTORY_POLLS_MAX = 1800; // an hour
const REPORT_INTERVAL_MS = 15_000; // a loss report has up to 7 MiB
const SCHEDULES = "sys/storage/raft/snapshot-auto/config/";
const BACKUPS = "sys/storage/raft/snapshot-auto/";
const ACTIONS = ["enable", "disable", "demote", "secondary-token", "revoke-secondary"].map((name) => `primary/${name}`);
const REQUESTS = [
	{ label: "Read the status", method: "GET", path: SITES, cli: ["replication", "status"] },
	{ label: "List the lost writes", method: "GET", path: `${DR}lost`, cli: ["replication", "lost"] },
];

async function loadStatus(state, signal) {
	const status = await readStatus(signal);
	// Linking replaces all data, and with it the token.
	if (state.status?.mode === "disabled" && status.mode === "secondary") return discardSession();
	if (state.status && (status.mode === "secondary") !== (state.status.mode === "secondary")) return switchScreen();
	const history = [...state.history, { time: Date.now(), index: status.last_wal }].slice(-HISTORY_POLLS_MAX);
	Object.assign(state, { status, history: status.mode === "primary" ? history : [] });
}

const canTakeOver = ({ history }, link) =>
	isConnected(link) && link.last_remote_wal > 0 && estimateLag(history, link).seconds * 1000 <= CATCH_UP_MS_MAX;

function Lag({ history, status }, link) {
	const { seconds, isLowerBound } = estimateLag(history, link);
	const entries = status.last_wal - link.last_remote_wal;
	if (!link.last_heartbeat) return "Unknown";
	if (!link.last_remote_wal) return "Not following";
	if (entries <= 0) return "0 s";
	if (!seconds && !isLowerBound) return `Under ${POLL_INTERVAL_MS / 1000} s`;
	const behind = pluralize(entries, "entry", "entries");
	return seconds ? `${isLowerBound ? "Over " : ""}${formatLag(seconds)}, ${behind}` : behind;
}

const unlink = (state, { node_id: name }) =>
	confirmAction({
		title: `Unlink ${name}?`,
		text: "That site receives no further writes, and keeps the data that it has. The barrier key is rotated.",
		name,
		action: "Unlink",
		run: () => write(`${DR}primary/revoke-secondary`, { id: name }).then(state.refresh),
	});

const disable = (state) =>
	confirmAction({
		title: "Disable replication?",
		text: "This cluster has no secondaries. It keeps its data, and stops retaining its log for them.",
		action: "Disable",
		run: () => write(`${DR}primary/disable`).then(state.refresh),
	});

function Secondaries(state) {
	const Actions = (link) =>
		h(
			"div",
			{ class: "actions" },
			canTakeOver(state, link) &&
				state.allows("primary/demote") &&
				Button({ onclick: () => switchOver(link) }, "Switch over"),
			state.allows("primary/revoke-secondary") &&
				Button({ kind: "quiet", icon: "trash", label: `Unlink ${link.node_id}`, onclick: () => unlink(state, link) }),
		);
	return Section(
		{ title: "Secondaries" },
		Table({
			label: "Secondaries",
			rows: state.status.secondaries,
			key: (link) => link.node_id,
			columns: [
				{ title: "Site", cell: (link) => h("strong", null, link.node_id) },
				{ title: "Status", cell: Connection },
				{ title: "Lag", cell: (link) => Lag(state, link) },
				{ title: "Address", cell: (link) => NodeLink({ address: link.api_address, path: SITES }) || "–" },
				{ title: "Actions", class: "end", cell: Actions },
			],
		}),
	);
}

function NoSecondaries(state, addButton) {
	const isPrimary = state.status.mode === "primary";
	const other = isPrimary
		? state.allows("primary/disable") && Button({ onclick: () => disable(state) }, "Disable replication")
		: state.canFollow &&
			state.allows("secondary/enable") &&
			Button({ onclick: followPrimary }, "Make this cluster a secondary");
	return Empty({
		icon: "database",
		title: isPrimary ? "This primary has no secondaries" : "This cluster has no second site",
		text: "A secondary is another cluster that has a copy of all data, and can take over when this site is lost.",
		action: h("div", { class: "actions sites-centered" }, addButton, other),
	});
}

/** A schedule belongs to its site, so a promotion brings none along. `hasSchedule` is null if the token cannot tell. */
function BackupNotice({ hasSchedule }) {
	if (hasSchedule === null)
		return Notice("info", "Backup schedules are not replicated. Make sure that this site has one.");
	const text = "This site has no backup schedule, because schedules are not replicated. ";
	return !hasSchedule && Notice("warning", text, h("a", { href: linkTo(BACKUPS) }, "Add a schedule"));
}

export default async function openSites(page) {
	const can = await loadCapabilities([...[...ACTIONS, "secondary/enable", "lost"].map((path) => DR + path), SCHEDULES]);
	const live = watchStatus(
		page.signal,
		() => loadStatus(state, page.signal),
		() => POLL_INTERVAL_MS,
	);
	const state = {
		status: null,
		history: [],
		report: null,
		hasSchedule: null,
		canFollow: await isClustered(), // a single node's storage cannot install a full copy
		allows: (path) => can(DR + path, "update", "sudo"),
		refresh: live.refresh,
	};
	async function loadPromotion(options) {
		if (!(state.status.timeline > 1)) return;
		if (!state.hasSchedule && state.status.mode === "primary" && can(SCHEDULES, "list", "sudo"))
			state.hasSchedule = await list(SCHEDULES, {}, page.signal, PREVIEW).then(
				({ keys }) => keys.length > 0,
				() => null,
			);
		if (!state.report?.exact && can(`${DR}lost`, "read"))
			state.report = await read(`${DR}lost`, {}, page.signal, options).catch(() => state.report);
	}
	await live.start();
	await watchStatus(page.signal, loadPromotion, () => REPORT_INTERVAL_MS).start();
	const activation = createActivation(state, page);
	const SecondaryPanel = createSecondaryPanel(switchScreen);
	return () => {
		const { mode, secondaries } = state.status;
		const canAdd = state.allows("primary/secondary-token") && (mode === "primary" || state.allows("primary/enable"));
		const addButton = canAdd && Button({ kind: "primary", icon: "plus", onclick: activation.open }, "Add a secondary");
		return Page(
			{
				title: "Sites",
				badge: mode !== "disabled" && Badge("", `This site is ${mode === "primary" ? "the primary" : "a secondary"}`),
				requests: () => REQUESTS,
				actions: secondaries?.length > 0 && addButton,
			},
			live.view(
				mode === "primary" && state.status.timeline > 1 && BackupNotice(state),
				activation.view(),
				mode === "secondary"
					? SecondaryPanel(state.status)
					: secondaries?.length
						? Secondaries(state)
						: NoSecondaries(state, addButton),
				mode !== "disabled" && state.report && LossReport(state.report),
			),
		);
	};
}
