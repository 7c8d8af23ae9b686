// Poll the cluster's members for the cluster page.

import { loadCapabilities, PREVIEW, read } from "../../api.js";
import { cacheNodeNames } from "../../node_names.js";
import { refreshSeal, session } from "../../session.js";
import { getHealth, isPolling, refreshHealth } from "../problems/monitor.js";
import { describeNodes } from "./nodes.js";

export const AUTOPILOT = "sys/storage/raft/autopilot/state";
export const HISTORY_MS = 120_000;
const PROBLEMS_INTERVAL_MS = 10_000; // a standby checks itself this often
const TIMEOUT_MS = 3000; // a standby holds a request while it waits for a leader
const ROOT_PREVIEW = { ...PREVIEW, namespace: "" }; // the user may open a namespace during a poll

/**
 * If `isStale`, the members are those of the last successful poll. `leader` is null if this node did not respond.
 * @type {{members: any[], history: {time: number, members: any[]}[], isStale: boolean, [field: string]: any}}
 */
export const cluster = { members: [], history: [], isStale: false };
let polling = null;
let access = null; // the capabilities of the token that they were loaded for
let checkedState = ""; // the result of `summarizeState` when the problems were last requested

export const CLUSTERED_STORAGES = { raft: "Raft", postgresql: "PostgreSQL", mysql: "MySQL" };

/** Return whether the storage supports several nodes, and with them snapshots and drills. */
export const isClustered = async () =>
	Object.hasOwn(CLUSTERED_STORAGES, (session.seal ?? (await refreshSeal())).storage_type);

export const listNodes = () => describeNodes(cluster, getHealth(), location.origin);

async function loadMembers(signal) {
	const isRaft = session.seal.storage_type === "raft";
	if (access?.token !== session.token) access = { token: session.token, can: await loadCapabilities([AUTOPILOT]) };
	const [status, autopilot, site] = await Promise.all([
		read("sys/ha-status", { leader_changes: true }, signal, ROOT_PREVIEW),
		isRaft && access.can(AUTOPILOT, "read") ? read(AUTOPILOT, {}, signal, ROOT_PREVIEW) : null,
		read("sys/replication/dr/status", {}, signal, ROOT_PREVIEW).catch(() => null),
	]);
	const { nodes: members, leader_changes: leaderChanges, storage_format: storageFormat } = status;
	cacheNodeNames(members);
	return { members, autopilot, site, leaderChanges, storageFormat };
}

/** Update `cluster`. Callers share a poll that is in flight. */
export const poll = () => (polling ??= update().finally(() => (polling = null)));

async function update() {
	const now = Date.now();
	const signal = AbortSignal.timeout(TIMEOUT_MS);
	const result = { leader: null, error: null, isStale: true };
	try {
		// Every node serves sys/leader by itself, also during an election. `redact_addresses` empties the address.
		result.leader = await read("sys/leader", {}, signal);
		if (result.leader.leader_address || result.leader.has_leader)
			Object.assign(result, await loadMembers(signal), { isStale: false });
	} catch (error) {
		result.error = error;
	}
	Object.assign(cluster, result);
	if (!cluster.isStale)
		cluster.history = [
			...cluster.history.filter(({ time }) => time > now - HISTORY_MS),
			{ time: now, members: cluster.members },
		];
	refreshProblems();
}

const summarizeState = () =>
	JSON.stringify([
		cluster.isStale,
		cluster.leader?.raft_reachable_voters,
		cluster.autopilot?.failure_tolerance,
		cluster.members.map((node) => [node.node_id, node.active_node, node.safe_to_stop, node.conditions]),
	]);

/** The problems cost the server more than the members, so they are polled less often unless a member has changed. */
function refreshProblems() {
	if (isPolling()) return;
	const state = summarizeState();
	refreshHealth(state === checkedState ? PROBLEMS_INTERVAL_MS : 0);
	checkedState = state;
}
