// Assess a cluster from `sys/ha-status` and, with Raft, the autopilot state. This module does no I/O.

import { pluralize } from "../../format.js";

const SILENCE_MS_MAX = 3000; // many Raft heartbeats; autopilot itself waits 10 s by default
const ECHO_AGE_MS_MAX = 10_000; // the server discards a node's disk status after the same time
const LAG_SECONDS_MAX = 3; // above the 2 s between two measurements
const CONDITIONS = {
	quarantined: ["danger", "Store corrupt"],
	disk_hung: ["danger", "Disk not responding"],
	audit_failing: ["danger", "Audit failing"],
	reads_failing: ["danger", "Cannot serve reads"],
	descriptors_exhausted: ["warning", "Out of file descriptors"],
	certificate_invalid: ["warning", "Certificate invalid"],
	clock_wrong: ["warning", "Clock wrong"],
};

function assessNode(node, server, now) {
	// A current disk status proves a recent echo, even if the browser's clock is wrong.
	const isSilent = server
		? server.node_status !== "alive" || parseFloat(server.last_contact) > SILENCE_MS_MAX
		: !node.disk_status && !(now - new Date(node.last_echo ?? 0).getTime() < ECHO_AGE_MS_MAX);
	if (isSilent && !node.active_node) return ["danger", "Unreachable"];
	if (node.replica_state === "corrupt") return ["danger", "Store corrupt"];
	if (node.disk_status === "full") return ["danger", "Disk full"];
	const condition = Object.keys(CONDITIONS).find((name) => node.conditions?.includes(name));
	if (condition) return CONDITIONS[condition];
	if (node.replica_state === "disputed") return ["warning", "Stores differ"];
	if (node.replica_state === "unreadable") return ["warning", "Record corrupt"];
	const isLagging = node.lag_seconds > LAG_SECONDS_MAX || (server?.healthy === false && !node.conditions?.length);
	if (isLagging) return ["warning", "Lagging"];
	return node.disk_status === "low" ? ["warning", "Disk low"] : ["ok", "Healthy"];
}

// With a database any one node can serve. Raft needs a majority of the voters, which only autopilot names.
function countTolerance(nodes, autopilot, isRaft) {
	const available = nodes.filter((node) => node.tone !== "danger");
	if (!isRaft) return available.length - 1;
	if (!autopilot) return null;
	const voters = available.filter((node) => autopilot.voters.includes(node.id)).length;
	return Math.min(autopilot.failure_tolerance, voters - Math.floor(autopilot.voters.length / 2) - 1);
}

/**
 * Return how many nodes of an assessed Raft cluster could fail once a node is removed, or null if the voters are unknown.
 * @param {{nodes: any[], tolerance?: number | null}} cluster
 * @param {string} id
 */
export function countToleranceWithout({ nodes, tolerance }, id) {
	if (tolerance == null) return null;
	const voters = nodes.filter((node) => node.id !== id && node.role !== "Non-voter");
	return voters.filter((node) => node.tone !== "danger").length - Math.floor(voters.length / 2) - 1;
}

/** Return `{nodes, tolerance, tone, title, detail}`. Each node gains an `id`, a `role`, a `tone` and a `status`. */
export function assessCluster({ members, autopilot, isRaft, now }) {
	const nodes = members.map((node) => {
		const id = node.node_id ?? node.api_address;
		const server = autopilot?.servers[id];
		const [tone, status] = assessNode(node, server, now);
		const role = node.active_node
			? "Leader"
			: !server
				? "Standby"
				: server.status === "non-voter"
					? "Non-voter"
					: "Voter";
		return { ...node, id, role, tone, status };
	});
	const tolerance = countTolerance(nodes, autopilot, isRaft);
	const healthy = nodes.filter((node) => node.tone === "ok").length;
	const total = pluralize(nodes.length, "node");
	const margin =
		tolerance === null
			? null
			: tolerance > 0
				? `${tolerance} of ${total} can fail`
				: "no node can fail without an outage";
	const count = `${healthy} of ${total} healthy`;
	if (healthy === nodes.length) return { nodes, tolerance, tone: "ok", title: "Healthy", detail: margin ?? count };
	return { nodes, tolerance, tone: "warning", title: "Degraded", detail: margin ? `${count}, ${margin}` : count };
}
