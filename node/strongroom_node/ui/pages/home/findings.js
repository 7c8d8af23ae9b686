// Decide what needs attention, from the values of facts.js. This module does no I/O.

import { formatRelative, pluralize } from "../../format.js";

/**
 * `page` is the ID of the page that resolves a finding, and `path` its route if it is not that page's own.
 * @typedef {{tone: string, title: string, text: string, page?: string, path?: string, query?: object}} Finding
 */

const DAY_MS = 86_400_000;
const ISSUER_WARNING_DAYS = 90; // time to rotate a CA, and to distribute its successor
const ISSUER_DANGER_DAYS = 30;
const SITE_LAG_ENTRIES_MAX = 10_000; // several seconds of writes at the highest rate
const NAMES_MAX = 3;
const TONES = ["danger", "info", "warning"];

const formatNames = (names) => names.slice(0, NAMES_MAX).join(", ") + (names.length > NAMES_MAX ? ", …" : "");

function* assessApprovals({ requests }) {
	const pending = requests.filter(({ status }) => status === "pending");
	const groups = [
		[pending.filter((request) => request.can_authorize), "for your approval"],
		[pending.filter((request) => request.is_requester), "for an approver"],
	];
	for (const [group, ending] of groups.filter(([members]) => members.length)) {
		const title = `${pluralize(group.length, "request waits", "requests wait")} ${ending}`;
		yield { tone: "info", title, text: formatNames(group.map((request) => request.request_path)), page: "approvals" };
	}
}

function* assessAudit(devices) {
	if (!Object.keys(devices).length)
		yield {
			tone: "danger",
			title: "No audit device is enabled",
			text: "Nothing records who accessed which secret.",
			path: "sys/audit",
		};
}

function* assessSCIM({ statuses }) {
	for (const { path, problems = {} } of statuses) {
		const tone = problems.unmatched_deactivations || problems.token ? "danger" : "warning";
		const effect = Object.keys(problems).join() === "renamed_groups" ? "has renamed groups" : "may not offboard people";
		const title = `The SCIM client ${path.split("/").at(-2)} ${effect}`;
		if (Object.keys(problems).length) yield { tone, title, text: Object.values(problems).join(" "), path };
	}
}

function* assessBackups({ count, statuses, isPartial }) {
	const report = (tone, title, text) => ({ tone, title, text, page: "backups" });
	if (!count)
		yield report("danger", "No snapshots are scheduled", "Without a backup, losing the cluster loses every secret.");
	for (const status of statuses) {
		const name = status.path.split("/").at(-1);
		if (status.consecutive_errors) yield report("danger", `The snapshot ${name} fails`, status.last_snapshot_error);
		else if (status.verified_result === "bad")
			yield report("danger", `The snapshot ${name} failed verification`, status.verified_error);
		else if (status.last_archive_error && status.archived_time)
			yield report("danger", `The log archive ${name} fails`, status.last_archive_error);
	}
	if (count && !isPartial && !statuses.some((status) => ["good", "bad"].includes(status.verified_result)))
		yield report("warning", "No backup has been verified", "A snapshot that was never opened may not restore.");
}

function* assessRecoveryDrill({ latest }) {
	if (latest && !latest.passed)
		yield { tone: "danger", title: "The last recovery drill failed", text: latest.problems[0], page: "backups" };
}

function* assessRecoveryKeys({ recovery_seal: isAutoUnseal, n: shares }) {
	const text = "Without them, no root token can replace a lost login.";
	if (isAutoUnseal && shares === 0)
		yield { tone: "danger", title: "The cluster has no recovery keys", text, page: "recovery-keys" };
}

function* assessSeals({ backends }) {
	for (const { name } of backends.filter((backend) => backend.unhealthy_since))
		yield { tone: "warning", title: `The seal ${name} is unhealthy`, text: "It cannot unseal.", page: "backups" };
}

function* assessCertificates({ mounts }, now) {
	for (const { mount, issuerExpiry } of mounts) {
		const days = (issuerExpiry - now) / DAY_MS;
		if (issuerExpiry === null || days > ISSUER_WARNING_DAYS) continue;
		yield {
			tone: days > ISSUER_DANGER_DAYS ? "warning" : "danger",
			title: `A CA ${days > 0 ? "expires" : "expired"} ${formatRelative(issuerExpiry, now)}`,
			text: `It is the default issuer of ${mount}`,
			path: `${mount}issuers/`,
		};
	}
	const expiring = mounts.flatMap((mount) => mount.expiring);
	if (!expiring.length) return;
	const count = pluralize(expiring.length, "certificate expires", "certificates expire");
	yield {
		tone: "warning",
		title: `${mounts.some((mount) => mount.hasMore) ? "At least " : ""}${count} within a week`,
		text: formatNames(expiring.map((certificate) => certificate.common_name || certificate.names[0])),
		page: "certificates",
		query: { days: 7 },
	};
}

function* assessLeases({ lease_count: count }) {
	if (count)
		yield {
			tone: "danger",
			title: `${pluralize(count, "lease")} could not be revoked`,
			text: "The credentials may still work. See: strongroom read sys/leases type=irrevocable",
		};
}

function* assessSync({ destinations }) {
	for (const { path, store_name: name, associated_secrets: secrets } of destinations) {
		const failed = Object.values(secrets ?? {}).filter((secret) => secret.sync_status.endsWith("_ERROR"));
		if (!failed.length) continue;
		const title = `${pluralize(failed.length, "secret fails", "secrets fail")} to sync to ${name}`;
		yield { tone: "warning", title, text: failed[0].error, path: path.replace(/\/associations$/, "") };
	}
}

function* assessCluster({ tone, title, detail, site }) {
	if (tone && tone !== "ok") yield { tone, title: `Cluster: ${title.toLowerCase()}`, text: detail, page: "cluster" };
	for (const other of site?.secondaries ?? []) {
		const report = (state, text) => ({
			tone: "warning",
			title: `The site ${other.node_id} ${state}`,
			text,
			page: "sites",
		});
		const lag = site.last_wal - other.last_remote_wal;
		if (other.connection_status !== "connected") yield report("is not connected", "It does not receive new writes.");
		else if (lag > SITE_LAG_ENTRIES_MAX)
			yield report(`is ${pluralize(lag, "log entry", "log entries")} behind`, "A failover would lose those writes.");
	}
}

function* assessHold() {
	const text = "When the old cluster is stopped for good, run: strongroom write -f sys/takeover/activate";
	yield { tone: "warning", title: "The cluster is on hold", text, page: "takeover" };
}

/** @type {Record<string, (value: any, now: number) => Iterable<Finding>>} */
const ASSESSMENTS = {
	cluster: assessCluster,
	isOnHold: assessHold,
	approvals: assessApprovals,
	audit: assessAudit,
	backups: assessBackups,
	recoveryDrill: assessRecoveryDrill,
	seal: assessRecoveryKeys,
	seals: assessSeals,
	certificates: assessCertificates,
	leases: assessLeases,
	scim: assessSCIM,
	sync: assessSync,
};

/**
 * Return the findings, the most urgent first.
 * @param {Record<string, any>} values
 * @param {number} now
 * @returns {Finding[]}
 */
export const listFindings = (values, now) =>
	Object.entries(ASSESSMENTS)
		.flatMap(([name, assess]) => (values[name] ? [...assess(values[name], now)] : []))
		.sort((a, b) => TONES.indexOf(a.tone) - TONES.indexOf(b.tone));
