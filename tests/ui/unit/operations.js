import { describeDelivery } from "/ui/pages/audit/delivery.js";
import { describeNodes, isNeededForService } from "/ui/pages/cluster/nodes.js";
import { sumOwners } from "/ui/pages/leases.js";

const buildMembers = (...changes) =>
	changes.map((change, index) => ({
		node_id: `n${index}`,
		api_address: `https://n${index}`,
		active_node: !index,
		disk_status: "ok",
		conditions: [],
		...change,
	}));
const buildHealth = (...entries) => ({
	isComplete: true,
	problems: entries.map(([node, code, subject = "", severity = "warning"]) => ({ node, code, subject, severity })),
});
const listStatuses = (cluster, health, origin) =>
	describeNodes(cluster, health, origin).map(({ tone, status }) => `${tone}: ${status}`);

export function aNodeIsLabelledWithItsFirstProblemInTheToneOfItsWorst(assertEqual) {
	const members = buildMembers({}, {}, {}, { conditions: ["reads_failing"] }, { disk_status: null }, {});
	const health = buildHealth(
		["n1", "audit_device_failing"],
		["n1", "audit_failing", "", "critical"],
		["n2", "node_unreachable"],
		["n5", "not_checked", "this node", "unknown"],
		["", "backup_missing"],
	);
	assertEqual(listStatuses({ members }, health), [
		"ok: Healthy",
		"danger: Audit device failing",
		"warning: Unreachable",
		"warning: Reads failing",
		": No report",
		": Not checked",
	]);
}

export function noNodeIsHealthyWithoutTheCompleteProblems(assertEqual) {
	const members = buildMembers({}, {}, {}, { conditions: ["clock_wrong"] });
	const servers = { n1: { node_status: "failed" }, n2: { node_status: "alive", healthy: false } };
	for (const health of [null, { isComplete: false, problems: [] }])
		assertEqual(listStatuses({ members, autopilot: { servers } }, health), [
			": Running",
			"warning: Unreachable",
			"warning: Unhealthy",
			"warning: Clock wrong",
		]);
}

export function withoutALeaderOnlyTheRespondingNodeIsKnownToRun(assertEqual) {
	const list = (leader, origin) => listStatuses({ members: buildMembers({}, {}), isStale: true, leader }, null, origin);
	assertEqual(list({ raft_reachable_voters: 1 }, "https://n1"), ["danger: Unreachable", "warning: Running, no leader"]);
	assertEqual(list({ raft_reachable_voters: 2 }, "https://n1"), [": Unknown", "warning: Running, no leader"]);
	assertEqual(list({ raft_reachable_voters: 1 }, "https://balancer"), [": ", ": "]);
	assertEqual(list(null, "https://n1"), [": ", ": "]);
}

export function anAuditDeviceHasAStateOnEachNode(assertEqual) {
	const health = buildHealth(
		["n1", "audit_history_short", "a"],
		["n1", "audit_rotation_failing", "a"],
		["n2", "audit_failing"],
		["n3", "node_sealed"],
		["n4", "audit_device_missing", "a"],
		["n0", "audit_device_failing", "ab"],
		["n0", "not_checked", "the seals"],
	);
	assertEqual(
		describeDelivery("a", ["n0", "n1", "n2", "n3"], health).map(({ node, text }) => `${node}: ${text}`),
		["n0: Up to date", "n1: Cannot rotate", "n2: Rejects requests", "n3: Unknown", "n4: Not in effect"],
	);
}

export function theStepsOfALeaseScanAddUp(assertEqual) {
	const count = (tokens) => ({ tokens, secrets: 1, issued_last_hour: 0, expiring_next_hour: 0 });
	const owners = sumOwners([
		["a", count(3)],
		["b", count(2)],
		["b", count(2)],
	]);
	assertEqual(
		owners.map(({ id, tokens, secrets }) => [id, tokens, secrets]),
		[
			["b", 4, 2],
			["a", 3, 1],
		],
	);
}

export function restartBlockerAloneIsNoOutage(assertEqual) {
	const blocked = { safe_to_stop: false, restart_blockers: ["reload_failed"] };
	const check = (node, other, autopilot) => isNeededForService(node, [node, other], autopilot);
	assertEqual(check(blocked, {}, { failure_tolerance: 1 }), false);
	assertEqual(check(blocked, {}, { failure_tolerance: 0 }), true);
	assertEqual(check(blocked, {}, null), false);
	assertEqual(check(blocked, { isSilent: true }, null), true);
	assertEqual(check(blocked, { conditions: ["disk_full"] }, null), true);
	assertEqual(check({ safe_to_stop: false }, {}, null), true);
	assertEqual(check({ safe_to_stop: true }, {}, { failure_tolerance: 0 }), false);
}
