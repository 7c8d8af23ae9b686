// Load the data of the tasks and the checklist. The user did not choose these requests, so only permitted ones are sent.

import { ApprovalError, list, loadCapabilities, PREVIEW, read } from "../../api.js";
import { catalog, hasEndpoint } from "../../catalog.js";
import { redraw } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { session } from "../../session.js";
import { loadSeals, RECOVERY_DRILL } from "../backups/recovery.js";
import { isClustered } from "../cluster/monitor.js";
import { DAY_MS, isRenewalDue, URGENT_DAYS } from "../pki/expiry.js";
import { listPublicCertificates } from "../pki/public_certificates.js";
import { isHealthShown } from "../problems/monitor.js";
import { PROBLEMS_PATH } from "../registry.js";

const PENDING_APPROVALS = "sys/control-group/pending";
const SCHEDULES = "sys/storage/raft/snapshot-auto/config/";
const SCHEDULE_STATUS = "sys/storage/raft/snapshot-auto/status/";
/** Each schedule and PKI mount costs requests whenever the page opens. */
const ITEMS_MAX = 20;
const INVENTORY_PAGE_ROWS = 250; // the server parses each certificate
const INVENTORY_PAGES_MAX = 8;

async function loadBackups(signal) {
	if (!(await isClustered())) return undefined;
	const { keys } = await list(SCHEDULES, {}, signal, PREVIEW);
	const paths = keys.slice(0, ITEMS_MAX).map((name) => SCHEDULE_STATUS + name);
	const can = await loadCapabilities(paths);
	const permitted = paths.filter((path) => can(path, "read", "sudo"));
	const statuses = await Promise.all(permitted.map((path) => read(path, {}, signal, PREVIEW)));
	return { count: keys.length, statuses: statuses.filter(Boolean) };
}

const isDue = (certificate) =>
	!certificate.revoked && isRenewalDue(certificate.not_before, certificate.not_after, URGENT_DAYS);
const areProblemsShown = () => isHealthShown() && catalog.can(PROBLEMS_PATH, "read");

/** Short-lived certificates that are not due yet can fill the first pages, and must not hide one that is. */
async function findDueCertificates(mount, signal) {
	const end = new Date(Date.now() + URGENT_DAYS * DAY_MS).toISOString().replace(/\.\d+/, "");
	const query = { ends_before: end, unreplaced: true, limit: INVENTORY_PAGE_ROWS };
	const entries = [];
	let after;
	for (let count = 0; count < INVENTORY_PAGES_MAX; count++) {
		const inventory = await read(`${mount}inventory`, { ...query, after }, signal, PREVIEW);
		entries.push(...Object.entries(inventory?.key_info ?? {}).filter(([, certificate]) => isDue(certificate)));
		after = inventory?.after;
		if (!after) break;
	}
	return { entries, hasMore: Boolean(after) };
}

async function loadMountCertificates(mount, signal) {
	const { entries, hasMore } = await findDueCertificates(mount, signal);
	// An expiring issuer is among the problems, but only operators of the root namespace see those.
	const mayRepeatProblem = entries.length > 0 && areProblemsShown();
	const issuers = mayRepeatProblem ? (await list(`${mount}issuers`, {}, signal, PREVIEW)).key_info : {};
	const serials = Object.values(issuers).map((issuer) => issuer.serial_number);
	return {
		expiring: entries.filter(([serial]) => !serials.includes(serial)).map(([, certificate]) => certificate),
		hasMore,
	};
}

/** An overdue automatic renewal is among the problems too. */
async function loadPublicCertificates(mount, signal) {
	const due = (await listPublicCertificates(mount, signal, PREVIEW)).filter(isDue);
	return { expiring: due.filter((certificate) => !(certificate.auto_renew && areProblemsShown())), hasMore: false };
}

async function loadCertificates(signal) {
	const { searchablePKI, publicPKI } = catalog;
	const mounts = await Promise.all([
		...searchablePKI.slice(0, ITEMS_MAX).map((mount) => loadMountCertificates(mount, signal)),
		...publicPKI.slice(0, ITEMS_MAX).map((mount) => loadPublicCertificates(mount, signal)),
	]);
	return {
		expiring: mounts
			.flatMap((mount) => mount.expiring)
			.sort((a, b) => Date.parse(a.not_after) - Date.parse(b.not_after)),
		isPartial: Math.max(searchablePKI.length, publicPKI.length) > ITEMS_MAX || mounts.some((mount) => mount.hasMore),
	};
}

/**
 * `needs` is a path with its capabilities, and `endpoint` its name in OpenAPI if that differs. Without `load`, the path is
 * read. A source that is `clusterWide` applies only in the root namespace.
 * @type {Record<string, {noun: string, needs?: string[], endpoint?: string, clusterWide?: boolean, load?: (signal: AbortSignal) => Promise<any>}>}
 */
const SOURCES = {
	approvals: {
		noun: "approvals",
		endpoint: PENDING_APPROVALS,
		// The server would reject a token with limited uses, and take one of them.
		load: async (signal) => (session.token.num_uses ? undefined : read(PENDING_APPROVALS, {}, signal, PREVIEW)),
	},
	audit: { noun: "audit devices", needs: ["sys/audit", "read", "sudo"], clusterWide: true },
	backups: {
		noun: "backups",
		needs: [SCHEDULES, "list", "sudo"],
		endpoint: "sys/storage/raft/snapshot",
		clusterWide: true,
		load: loadBackups,
	},
	certificates: { noun: "certificates", load: loadCertificates },
	members: {
		noun: "nodes",
		needs: ["sys/ha-status", "read"],
		clusterWide: true,
		load: async (signal) => ((await isClustered()) ? read("sys/ha-status", {}, signal, PREVIEW) : undefined),
	},
	drill: {
		noun: "drills",
		needs: ["sys/drill", "read", "sudo"],
		clusterWide: true,
		load: async (signal) => ((await isClustered()) ? read("sys/drill", {}, signal, PREVIEW) : undefined),
	},
	recoveryDrill: {
		noun: "recovery drills",
		needs: [RECOVERY_DRILL, "read", "sudo"],
		clusterWide: true,
		load: async (signal) => ((await isClustered()) ? read(RECOVERY_DRILL, {}, signal, PREVIEW) : undefined),
	},
	seals: { noun: "seals", needs: ["sys/audit", "read", "sudo"], clusterWide: true, load: loadSeals },
	quotas: {
		noun: "rate limits",
		needs: ["sys/quotas/rate-limit/", "list"],
		endpoint: "sys/quotas/config",
		clusterWide: true,
		load: (signal) => list("sys/quotas/rate-limit", {}, signal, PREVIEW),
	},
};

/** The paths whose capabilities `startFacts` and `isOperator` need. */
export const FACT_PATHS = ["sys/leases/count", ...Object.values(SOURCES).flatMap(({ needs }) => needs?.[0] ?? [])];

export const isOperator = (can) =>
	can("sys/ha-status", "read") || can("sys/audit", "read", "sudo") || can("sys/leases/count", "read");

/**
 * Start loading. `values` gains an entry for each source that applies and that the token may read; `failed` names the others
 * that could not be loaded.
 * @param {(path: string, ...capabilities: string[]) => boolean} can
 * @param {AbortSignal} signal
 * @returns {{values: Record<string, any>, failed: string[], isBusy: boolean}}
 */
export function startFacts(can, signal) {
	const facts = { values: {}, failed: [], isBusy: true };
	async function loadFact([name, { noun, needs, endpoint = needs?.[0], clusterWide, load }]) {
		if ((clusterWide && currentNamespace()) || (endpoint && !hasEndpoint(endpoint))) return;
		if (needs && !can(needs[0], ...needs.slice(1))) return;
		try {
			facts.values[name] = await (load ? load(signal) : read(endpoint, {}, signal, PREVIEW));
		} catch (error) {
			if (error.status !== 403 && !(error instanceof ApprovalError)) facts.failed.push(noun);
		}
	}
	Promise.all(Object.entries(SOURCES).map(loadFact)).then(() => {
		facts.isBusy = false;
		redraw();
	});
	return facts;
}
