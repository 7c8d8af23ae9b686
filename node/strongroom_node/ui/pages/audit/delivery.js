// Select what the cluster's problems say about the audit devices. This module does no I/O.

import { describeSeverity, formatAge, SILENT_CODES } from "../../components/problems.js";

/** @import { Problem } from "../../components/problems.js" */
/** @import { Health } from "../problems/monitor.js" */

/** The state of a device for each code, the worst first. `audit_failing` concerns all devices of a node. */
const STATES = {
	audit_failing: () => "Rejects requests",
	audit_device_failing: ({ since }) => (since ? `Failing for ${formatAge(since)}` : "Failing"),
	audit_device_missing: () => "Not in effect",
	audit_rotation_failing: () => "Cannot rotate",
	audit_history_short: () => "Short history",
};
/** The checks whose failure leaves a node's devices unknown, as the server names them. */
const CHECKS = ["this node", "the audit devices", "the disks", "the node's conditions"];

const isAuditProblem = ({ code }) => Object.hasOwn(STATES, code);

const hidesDevices = (/** @type {Problem} */ { code, subject }) =>
	SILENT_CODES.includes(code) || (code === "not_checked" && CHECKS.includes(subject));

/** Return the problems of the devices, and those that keep them from being checked. */
export const listAuditProblems = (/** @type {Health | null} */ health) =>
	health?.problems.filter((problem) => !health.isComplete || isAuditProblem(problem) || hidesDevices(problem)) ?? [];

/**
 * Return the state of a device on each node. Without `nodeIDs`, only the nodes that have a problem are named.
 * @param {string} name
 * @param {string[]} nodeIDs
 * @param {Health | null} health
 * @returns {{node: string, tone: string, text: string}[]}
 */
export function describeDelivery(name, nodeIDs, health) {
	if (!health?.isComplete) return [{ node: "", tone: "", text: "Unknown" }];
	const problems = listAuditProblems(health).filter(
		(problem) => hidesDevices(problem) || !problem.subject || problem.subject === name,
	);
	const nodes = [...new Set([...nodeIDs, ...problems.map(({ node }) => node)])];
	return (nodes.length ? nodes : [""]).map((node) => {
		const own = problems.filter((problem) => problem.node === node);
		const [worst] = Object.keys(STATES).flatMap((code) => own.filter((problem) => problem.code === code));
		if (worst) return { node, tone: describeSeverity([worst]).tone, text: STATES[worst.code](worst) };
		return own.length ? { node, tone: "", text: "Unknown" } : { node, tone: "ok", text: "Up to date" };
	});
}
