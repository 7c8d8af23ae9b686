// Poll the cluster's health for the top bar and the cluster page, which share one state.

import { loadCapabilities, PREVIEW, read } from "../../api.js";
import { Icon } from "../../components/basics.js";
import { h, redraw } from "../../render.js";
import { link } from "../../router.js";
import { refreshSeal, session } from "../../session.js";
import { assessCluster } from "./health.js";

export const AUTOPILOT = "sys/storage/raft/autopilot/state";
export const HISTORY_MS = 120_000;
const IDLE_INTERVAL_MS = 30_000; // every poll is an entry in the audit log
const TIMEOUT_MS = 3000; // a standby holds a request while it waits for a leader
const ROOT_PREVIEW = { ...PREVIEW, namespace: "" }; // the user may open a namespace during a poll

/** The result of `assessCluster`. If `isStale`, the nodes are those of the last successful poll. */
export const cluster = { nodes: [], history: [], polledAt: 0, isStale: false };
let polling = null;
let access = null; // the capabilities of the token that they were loaded for

export const CLUSTERED_STORAGES = { raft: "Raft", postgresql: "PostgreSQL", mysql: "MySQL" };

/** Return whether the storage supports several nodes, and with them snapshots and drills. */
export const isClustered = async () =>
	Object.hasOwn(CLUSTERED_STORAGES, (session.seal ?? (await refreshSeal())).storage_type);

async function load(signal) {
	// Every node serves sys/leader by itself, also during an election.
	const leader = await read("sys/leader", {}, signal);
	if (!leader.leader_address && !leader.has_leader) return null; // `redact_addresses` empties the address
	const isRaft = session.seal.storage_type === "raft";
	if (access?.token !== session.token) access = { token: session.token, can: await loadCapabilities([AUTOPILOT]) };
	const [{ nodes, leader_changes: leaderChanges, storage_format: storageFormat }, autopilot, site] = await Promise.all([
		read("sys/ha-status", { leader_changes: true }, signal, ROOT_PREVIEW),
		isRaft && access.can(AUTOPILOT, "read") ? read(AUTOPILOT, {}, signal, ROOT_PREVIEW) : null,
		read("sys/replication/dr/status", {}, signal, ROOT_PREVIEW).catch(() => null),
	]);
	const health = assessCluster({ members: nodes, autopilot, isRaft, now: Date.now() });
	return { ...health, site, leaderChanges, storageFormat };
}

/** Update `cluster`. Callers share a poll that is in flight. */
export const poll = () => (polling ??= update().finally(() => (polling = null)));

async function update() {
	const now = (cluster.polledAt = Date.now());
	let error = /** @type {import("../../api.js").APIError | null} */ (null);
	const health = await load(AbortSignal.timeout(TIMEOUT_MS)).catch((failure) => void (error = failure));
	const [title, detail] =
		error?.status === 0
			? ["No connection", "the node that serves this page is unreachable"]
			: error?.status < 500
				? ["Unknown", error.message]
				: error
					? ["No response", "the leader is not responding"]
					: ["No leader", "requests wait or fail until one is elected"];
	Object.assign(cluster, health ?? { tone: "danger", title, detail }, { error, isStale: !health });
	if (!health) return;
	cluster.history = [
		...cluster.history.filter(({ time }) => time > now - HISTORY_MS),
		{ time: now, nodes: health.nodes },
	];
}

/** Return the view of the top bar's health indicator. */
export default async function openWidget(page) {
	if (!(await isClustered().catch(() => false))) return () => null;
	poll().then(redraw);
	page.every(
		TIMEOUT_MS,
		() => Date.now() - cluster.polledAt >= (cluster.isStale ? TIMEOUT_MS : IDLE_INTERVAL_MS) && poll(),
	);
	return () =>
		cluster.title &&
		h(
			"a",
			{ class: `badge health ${cluster.tone}`, href: link("sys/ha-status"), title: cluster.detail },
			Icon(cluster.tone),
			h("span", { class: "wide" }, cluster.title),
		);
}
