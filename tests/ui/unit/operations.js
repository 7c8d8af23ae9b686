import { assessCluster } from "/ui/pages/cluster/health.js";
import { sumOwners } from "/ui/pages/leases.js";

const NOW = Date.parse("2030-01-01T00:00:00Z");
const buildMembers = (...changes) =>
	changes.map((change, index) => ({
		node_id: `n${index}`,
		active_node: !index,
		disk_status: "ok",
		lag_seconds: 0,
		...change,
	}));

function summarize(cluster) {
	const { nodes, title, detail } = assessCluster({ now: NOW, ...cluster });
	return [`${title}: ${detail}`, ...nodes.map((node) => node.status)];
}

export function withPostgreSQLAnyReachableNodeCanServe(assertEqual) {
	const silent = { disk_status: null, last_echo: "2029-12-31T23:59:00Z" };
	const olderVersion = { disk_status: null, last_echo: "2029-12-31T23:59:59Z" };
	assertEqual(summarize({ members: buildMembers({}, silent, olderVersion, { lag_seconds: 9 }) }), [
		"Degraded: 2 of 4 nodes healthy, 2 of 4 nodes can fail",
		"Healthy",
		"Unreachable",
		"Healthy",
		"Lagging",
	]);
}

export function aNodeIsShownWithItsWorstCondition(assertEqual) {
	const members = buildMembers({}, { conditions: ["audit_failing", "clock_wrong"] }, { conditions: ["clock_wrong"] });
	assertEqual(summarize({ members, isRaft: false }).slice(1), ["Healthy", "Audit failing", "Clock wrong"]);
}

export function withRaftOnlyVotersAddTolerance(assertEqual) {
	const members = buildMembers({}, { disk_status: "low" }, {}, {});
	const servers = Object.fromEntries(
		members.map(({ node_id: id }) => [
			id,
			{ node_status: "alive", healthy: true, last_contact: id === "n2" ? "4000.000ms" : "20.000ms" },
		]),
	);
	assertEqual(
		summarize({ members, isRaft: true, autopilot: { servers, voters: ["n0", "n1", "n2"], failure_tolerance: 1 } }),
		[
			"Degraded: 2 of 4 nodes healthy, no node can fail without an outage",
			"Healthy",
			"Disk low",
			"Unreachable",
			"Healthy",
		],
	);
	assertEqual(summarize({ members: buildMembers({}, {}), isRaft: true })[0], "Healthy: 2 of 2 nodes healthy");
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
