import { listFindings } from "/ui/pages/home/findings.js";

const NOW = Date.parse("2030-01-01T00:00:00Z");
const listTitles = (values) => listFindings(values, NOW).map(({ title }) => title);
const buildBackups = (status, isPartial = false) => ({
	count: 1,
	statuses: [{ path: "status/daily", ...status }],
	isPartial,
});
const buildSync = (status) => ({
	destinations: [{ path: "a/associations", store_name: "aws", associated_secrets: { a: { sync_status: status } } }],
});
const buildIssuer = (days) => ({ mounts: [{ mount: "pki/", expiring: [], issuerExpiry: NOW + days * 86_400_000 }] });

export function aHealthyClusterHasNoFindings(assertEqual) {
	const values = {
		cluster: {
			tone: "ok",
			site: { last_wal: 20, secondaries: [{ connection_status: "connected", last_remote_wal: 10 }] },
		},
		approvals: { requests: [{ status: "denied", can_authorize: true }] },
		audit: { "file/": {} },
		backups: buildBackups({ verified_result: "good" }),
		recoveryDrill: { latest: { passed: true } },
		seals: { backends: [{ name: "other-cloud", configured: false }] },
		certificates: buildIssuer(91),
		leases: { lease_count: 0 },
		sync: buildSync("PENDING"),
	};
	assertEqual(listTitles(values), []);
	assertEqual(listTitles({ backups: buildBackups({}, true) }), []);
}

export function obstaclesToARecoveryAreFindings(assertEqual) {
	const values = {
		backups: buildBackups({ verified_result: "good", archived_time: "T", last_archive_error: "access denied" }),
		recoveryDrill: { latest: { passed: false, problems: ["wrong key"] } },
		seals: { backends: [{ name: "main" }, { name: "hsm", unhealthy_since: "T" }] },
	};
	assertEqual(listTitles(values), [
		"The log archive daily fails",
		"The last recovery drill failed",
		"The seal hsm is unhealthy",
	]);
}

export function findingsAreListedWithTheMostUrgentFirst(assertEqual) {
	const values = {
		cluster: { tone: "ok", site: { secondaries: [{ node_id: "west", connection_status: "disconnected" }] } },
		isOnHold: true,
		approvals: { requests: [{ status: "pending", can_authorize: true, request_path: "a" }] },
		audit: {},
		backups: buildBackups({ consecutive_errors: 1 }),
		certificates: buildIssuer(-3),
		leases: { lease_count: 2 },
		sync: buildSync("CLIENT_SIDE_ERROR"),
	};
	assertEqual(listTitles(values), [
		"No audit device is enabled",
		"The snapshot daily fails",
		"A CA expired 3 days ago",
		"2 leases could not be revoked",
		"1 request waits for your approval",
		"The site west is not connected",
		"The cluster is on hold",
		"No backup has been verified",
		"1 secret fails to sync to aws",
	]);
}
