// Label each node of `sys/ha-status` with what the server says about it. This module does no I/O.

import { describeSeverity, SILENT_CODES } from "../../components/problems.js";
import { formatLabel } from "../../format.js";
import { formatNode } from "../../node_names.js";

function findRole(node, server) {
	if (node.active_node) return "Leader";
	if (!server) return "Standby";
	return server.status === "non-voter" ? "Non-voter" : "Voter";
}

/** Only a complete list of problems can show that a node is healthy. */
function findStatus(node, server, health) {
	const problems = health?.problems.filter((problem) => problem.node === node.id) ?? [];
	const known = problems.find(({ severity }) => severity !== "unknown");
	if (known) {
		const isSilent = SILENT_CODES.includes(known.code);
		return { tone: describeSeverity(problems).tone, status: formatLabel(known.code.replace(/^node_/, "")), isSilent };
	}
	if (server && server.node_status !== "alive") return { tone: "warning", status: "Unreachable", isSilent: true };
	if (node.conditions?.length) return { tone: "warning", status: formatLabel(node.conditions[0]) };
	// The active node discards a disk status soon after the echo that brought it.
	if (!node.active_node && !node.disk_status) return { tone: "", status: "No report", isSilent: true };
	if (health?.isComplete)
		return problems.length ? { tone: "", status: "Not checked" } : { tone: "ok", status: "Healthy" };
	return server?.healthy === false ? { tone: "warning", status: "Unhealthy" } : { tone: "", status: "Running" };
}

/**
 * Without a leader, only the responding node is known to run. Behind a load balancer it cannot be identified, and no node
 * gets a status.
 */
function findStaleStatus(node, own, reachableVoters) {
	if (!own) return { tone: "", status: "", isSilent: true };
	if (node === own) return { tone: "warning", status: "Running, no leader" };
	const isCut = reachableVoters === 1 && ![node.role, own.role].includes("Non-voter");
	return isCut
		? { tone: "danger", status: "Unreachable", isSilent: true }
		: { tone: "", status: "Unknown", isSilent: true };
}

/**
 * Return the members, each with an `id`, a `name`, a `role`, a `tone`, a `status` and `isSilent`.
 * @param {{members: any[], autopilot?: any, isStale?: boolean, leader?: any}} cluster `leader` is the latest `sys/leader`.
 * @param {import("../problems/monitor.js").Health | null} health
 * @param {string} origin The address of this page.
 */
export function describeNodes({ members, autopilot, isStale, leader }, health, origin) {
	const nodes = members.map((node) => {
		const id = node.node_id ?? node.api_address;
		return { ...node, id, name: formatNode(id), role: findRole(node, autopilot?.servers[id]) };
	});
	const own = leader && findOwnNode(nodes, origin);
	return nodes.map((node) => ({
		...node,
		...(isStale
			? findStaleStatus(node, own, leader?.raft_reachable_voters)
			: findStatus(node, autopilot?.servers[node.id], health)),
	}));
}

/** Return the only node that has the address `origin`. Several have it if they all advertise a load balancer's. */
export function findOwnNode(nodes, origin) {
	const matches = nodes.filter(({ api_address: address }) => URL.parse(address)?.origin === origin);
	return matches.length === 1 ? matches[0] : null;
}

/** Return whether the service stops with this node. With a restart blocker, `safe_to_stop` is false either way. */
export function isNeededForService(node, nodes, autopilot) {
	if (!node.restart_blockers?.length) return !node.safe_to_stop;
	if (autopilot) return node.role !== "Non-voter" && autopilot.failure_tolerance < 1;
	return nodes.every((other) => other === node || other.isSilent || other.conditions?.length);
}
