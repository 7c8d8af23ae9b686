// Poll `sys/problems`. Home, the top bar, the cluster page and the audit devices share one result.

import { ApprovalError, send } from "../../api.js";
import { catalog, hasEndpoint } from "../../catalog.js";
import { loadPublicProblems } from "../../components/problems.js";
import { loadNodeNames } from "../../node_names.js";
import { redraw } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { refreshSeal, session } from "../../session.js";
import { PROBLEMS_PATH } from "../registry.js";

/** @import { Problem } from "../../components/problems.js" */

/**
 * Unless `isComplete`, the last problem says why the others are unknown. `isTransient` means that a retry may succeed.
 * @typedef {{problems: Problem[], notes?: Problem[], isComplete: boolean, isTransient?: boolean, isDenied?: boolean}} Health
 */

const RETRY_INTERVAL_MS = 3000;
const TIMEOUT_MS = 5000; // the server waits up to a second each for its disks, its peers and its scan
/** The public problems of a node that cannot check a token, as in `operator health`. It would hold the request. */
const NO_TOKEN_CHECK = [
	"quorum_lost",
	"no_active_node",
	"cluster_conflict",
	"database_diverged",
	"node_sealed",
	"node_not_initialized",
	"node_removed",
];

let state = null;

/** Return the state of the current token. Another user of this tab must not see its problems. */
function getState() {
	if (state?.token !== session.token) state = { token: session.token, health: null, polledAt: 0, polling: null };
	return state;
}

/**
 * Return the latest result, or null before the first.
 * @returns {Health | null}
 */
export const getHealth = () => getState().health;

export const isPolling = () => Boolean(getState().polling);

// `can` allows everything, even a path that it never looked up, if the token may not look up its capabilities.
const isGranted = (path) => !currentNamespace() && catalog.can(path, "read") && !catalog.can("", "read");

/** Return whether the user is shown the cluster's health, which may be that it is unknown to their token. */
export const isHealthShown = () =>
	hasEndpoint("sys/ha-status") && (isGranted(PROBLEMS_PATH) || isGranted("sys/ha-status"));

/** @returns {Health} */
function reportUnknown(publicProblems, reason, flags = {}) {
	const unknown = {
		code: "not_checked",
		severity: "unknown",
		summary: `Could not check the ${publicProblems.length ? "other nodes and the mounts" : "cluster"}: ${reason}`,
		remedy: flags.isDenied
			? "Log in with a token that has the on-call policy. To create that policy, save it from the runbooks' " +
				'README, and run "strongroom policy write on-call FILE" (needs create and update on sys/policies/acl/on-call).'
			: 'Treat it as unhealthy until "strongroom operator health" (needs read on sys/problems) can check it.',
		runbook: "deploy/runbooks/StrongroomNotChecked.md",
	};
	return { problems: [...publicProblems, unknown], isComplete: false, ...flags };
}

/** @returns {Promise<Health>} */
async function loadHealth(mayRead) {
	const { token } = session;
	const publicProblems = await loadPublicProblems();
	const reportDenial = () =>
		reportUnknown(publicProblems, `your token needs "read" on ${PROBLEMS_PATH}`, { isDenied: true });
	if (publicProblems.some(({ code }) => code === "node_sealed")) refreshSeal().catch(() => {});
	if (publicProblems.some(({ code }) => NO_TOKEN_CHECK.includes(code)))
		return reportUnknown(publicProblems, "this node cannot check a token", { isTransient: true });
	if (!mayRead || session.token !== token) return reportDenial();
	try {
		const body = await send({
			method: "GET",
			path: PROBLEMS_PATH,
			namespace: "",
			isPreview: true,
			timeoutMs: TIMEOUT_MS,
		});
		const { problems, notes } = body?.data ?? {};
		if (Array.isArray(problems)) return { problems, notes, isComplete: true };
		return reportUnknown(publicProblems, "the response does not list them");
	} catch (error) {
		if (error.status === 403 || error instanceof ApprovalError) return reportDenial();
		return reportUnknown(publicProblems, error.status ? error.message : "no response", { isTransient: true });
	}
}

/** Update the result unless it is younger than `ageMsMax`. Callers share a poll that is in flight. Never throws. */
export async function refreshHealth(ageMsMax = 0) {
	const current = getState();
	const intervalMs = current.health?.isTransient ? Math.min(ageMsMax, RETRY_INTERVAL_MS) : ageMsMax;
	if (Date.now() - current.polledAt < intervalMs) return;
	async function poll() {
		// A control group, MFA or a rule on sys/ha-status can deny what the capabilities allow. One attempt is enough.
		const mayRead = isGranted(PROBLEMS_PATH) && !current.wasDenied;
		const health = await loadHealth(mayRead);
		if (health.isComplete) await loadNodeNames(health.problems.map(({ node }) => node));
		Object.assign(current, { health, polledAt: Date.now(), polling: null });
		current.wasDenied ||= mayRead && health.isDenied;
		redraw();
	}
	await (current.polling ??= poll());
}

/** Poll now, and then every `intervalMs` while the page is open. Resolves after the first poll. */
export function watchHealth(page, intervalMs) {
	page.every(RETRY_INTERVAL_MS, () => refreshHealth(intervalMs));
	return refreshHealth();
}
