// Load what the home page assesses. Nobody asked for these requests, so only those that the token may send are sent.

import { ApprovalError, list, loadCapabilities, PREVIEW, read } from "../../api.js";
import { catalog, hasEndpoint } from "../../catalog.js";
import { redraw } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { loadSeals, RECOVERY_DRILL } from "../backups/recovery.js";
import { isClustered } from "../cluster/monitor.js";
import { parseCertificate } from "../pki/x509.js";

export const CERTIFICATE_DAYS = 7;
const SCHEDULES = "sys/storage/raft/snapshot-auto/config/";
const SCHEDULE_STATUS = "sys/storage/raft/snapshot-auto/status/";
const DESTINATIONS = "sys/sync/destinations/";
const SCIM_CLIENTS = "identity/scim/client/";
/** Each schedule, destination, SCIM client and PKI mount costs requests whenever the page opens. */
const ITEMS_MAX = 20;

/** Read those of `paths` that the token may, and return the data with its `path`. */
async function readPermitted(paths, capabilities, signal) {
	const can = await loadCapabilities(paths);
	const permitted = paths.filter((path) => can(path, ...capabilities));
	return Promise.all(permitted.map(async (path) => ({ ...(await read(path, {}, signal, PREVIEW)), path })));
}

async function loadBackups(signal) {
	if (!(await isClustered())) return undefined;
	const { keys } = await list(SCHEDULES, {}, signal, PREVIEW);
	const paths = keys.slice(0, ITEMS_MAX).map((name) => SCHEDULE_STATUS + name);
	const statuses = await readPermitted(paths, ["read", "sudo"], signal);
	return { count: keys.length, statuses, isPartial: statuses.length < keys.length };
}

async function loadSync(signal) {
	const { key_info: names } = await list(DESTINATIONS, {}, signal, PREVIEW);
	const paths = Object.entries(names).flatMap(([type, ofType]) =>
		ofType.map((name) => `${DESTINATIONS}${type}${name}/associations`),
	);
	const destinations = await readPermitted(paths.slice(0, ITEMS_MAX), ["read"], signal);
	return { destinations, isPartial: destinations.length < paths.length };
}

async function loadSCIM(signal) {
	const { keys } = await list(SCIM_CLIENTS, {}, signal, PREVIEW);
	if (!keys.length) return undefined;
	const paths = keys.slice(0, ITEMS_MAX).map((name) => `${SCIM_CLIENTS}${name}/status`);
	const statuses = await readPermitted(paths, ["read"], signal);
	return { statuses, isPartial: statuses.length < keys.length };
}

async function loadMountCertificates(mount, signal) {
	const end = new Date(Date.now() + CERTIFICATE_DAYS * 86_400_000).toISOString().replace(/\.\d+/, "");
	const [inventory, issuers] = await Promise.all([
		read(`${mount}inventory`, { ends_before: end, unreplaced: true }, signal, PREVIEW),
		list(`${mount}issuers`, {}, signal, PREVIEW),
	]);
	const id = issuers.keys.find((key) => issuers.key_info[key].is_default);
	const issuer = id && (await read(`${mount}issuer/${id}/json`, {}, signal, PREVIEW));
	return {
		mount,
		expiring: Object.values(inventory?.key_info ?? {}).filter((certificate) => !certificate.revoked),
		hasMore: Boolean(inventory?.after),
		issuerExpiry: issuer ? Date.parse(parseCertificate(issuer.certificate).notAfter) : null,
	};
}

async function loadCertificates(signal) {
	const paths = catalog.searchablePKI.slice(0, ITEMS_MAX);
	const mounts = await Promise.all(paths.map((mount) => loadMountCertificates(mount, signal)));
	return paths.length ? { mounts, isPartial: paths.length < catalog.searchablePKI.length } : undefined;
}

/**
 * `needs` is a path with its capabilities, and `endpoint` its name in OpenAPI if that differs. Without `load`, the path is
 * read. A source that is `clusterWide` applies only in the root namespace.
 * @type {Record<string, {noun: string, needs?: string[], endpoint?: string, clusterWide?: boolean, load?: (signal: AbortSignal) => Promise<any>}>}
 */
const SOURCES = {
	approvals: { noun: "approvals", endpoint: "sys/control-group/pending" },
	audit: { noun: "audit devices", needs: ["sys/audit", "read", "sudo"], clusterWide: true },
	backups: {
		noun: "backups",
		needs: [SCHEDULES, "list", "sudo"],
		endpoint: "sys/storage/raft/snapshot",
		clusterWide: true,
		load: loadBackups,
	},
	certificates: { noun: "certificates", load: loadCertificates },
	leases: {
		noun: "leases",
		needs: ["sys/leases/count", "read"],
		load: (signal) => read("sys/leases/count", { type: "irrevocable" }, signal, PREVIEW),
	},
	scim: { noun: "SCIM", needs: [SCIM_CLIENTS, "list"], endpoint: "", load: loadSCIM },
	sync: { noun: "sync", needs: [DESTINATIONS, "list"], endpoint: "sys/sync/config", load: loadSync },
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
	trash: { noun: "the undo window", needs: ["sys/trash/mounts", "read"], clusterWide: true },
};

/** The paths whose capabilities `startFacts` and `isOperator` need. */
export const FACT_PATHS = ["sys/ha-status", ...Object.values(SOURCES).flatMap(({ needs }) => needs?.[0] ?? [])];

export const isOperator = (can) =>
	can("sys/ha-status", "read") || can("sys/audit", "read", "sudo") || can("sys/leases/count", "read");

/**
 * Start loading. `values` gains an entry for each source that applies and that the token may read; `checked` and `failed`
 * name the sources in words.
 * @param {(path: string, ...capabilities: string[]) => boolean} can
 * @param {AbortSignal} signal
 * @returns {{values: Record<string, any>, checked: string[], failed: string[], isBusy: boolean}}
 */
export function startFacts(can, signal) {
	const facts = { values: {}, checked: [], failed: [], isBusy: true };
	async function loadFact([name, { noun, needs, endpoint = needs?.[0], clusterWide, load }]) {
		if ((clusterWide && currentNamespace()) || (endpoint && !hasEndpoint(endpoint))) return;
		if (needs && !can(needs[0], ...needs.slice(1))) return;
		try {
			facts.values[name] = await (load ? load(signal) : read(endpoint, {}, signal, PREVIEW));
			if (facts.values[name]) facts.checked.push(facts.values[name].isPartial ? `${noun} (in part)` : noun);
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
