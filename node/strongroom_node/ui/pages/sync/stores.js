// The external secret stores, and the status of a secret in one.

import { list, read } from "../../api.js";
import { Badge } from "../../components/basics.js";
import { POLL_INTERVAL_MS } from "../../components/live_status.js";
import { h } from "../../render.js";

/** @typedef {{type: string, name: string}} Destination */

export const DESTINATIONS = "sys/sync/destinations/";
export const STORES = {
	"aws-sm": "AWS Secrets Manager",
	"azure-kv": "Azure Key Vault",
	"gcp-sm": "Google Secret Manager",
};
export const TONES = { Failed: "danger", Pending: "info", Synced: "ok", "Not synced": "" };
const STATES = { SYNCED: "Synced", PENDING: "Pending", UNSYNCED: "Not synced" };
const PENDING_INTERVAL_MS = 2000;
const POLLED_SECRETS_PER_SECOND = 250; // a destination's 20,000 secrets are then loaded every 80 seconds

/** @param {{sync_status: string}} association */
export const getState = (association) => STATES[association.sync_status] ?? "Failed";

/** Return the interval at which to load the status of these associations again. */
export function findPollIntervalMs(/** @type {{sync_status: string}[]} */ associations) {
	const intervalMs = associations.some((row) => getState(row) === "Pending") ? PENDING_INTERVAL_MS : POLL_INTERVAL_MS;
	return Math.max(intervalMs, (associations.length / POLLED_SECRETS_PER_SECOND) * 1000);
}

/**
 * Return whether sending the secret again repeats what failed. It would undo a failed removal.
 * @param {{failed_action?: string}} association
 */
export const isRetriable = (association) => association.failed_action === "set";

/** @param {{sync_status: string, error?: string, failed_action?: string}} association */
export const Status = (association) => [
	Badge(
		TONES[getState(association)],
		association.failed_action === "remove" ? "Removal failed" : getState(association),
	),
	association.error && h("p", { class: "help" }, association.error),
];

/** @param {Destination} destination */
export const formatDestinationPath = ({ type, name }) => `${DESTINATIONS}${type}/${name}`;

/** @returns {Promise<Destination[]>} */
export async function listDestinations() {
	const { key_info: names } = await list(DESTINATIONS);
	return Object.keys(names).flatMap((type) => names[type].map((name) => ({ type: type.replace(/\/$/, ""), name })));
}

/**
 * Return the secrets of a destination, failed ones first. A secret whose keys are synced separately has several `copies`.
 * @param {Destination} destination
 * @param {AbortSignal} signal
 */
export async function listSecrets(destination, signal, options = {}) {
	const data = await read(`${formatDestinationPath(destination)}/associations`, {}, signal, options);
	const byPath = Map.groupBy(Object.values(data?.associated_secrets ?? {}), (row) => `${row.mount}/${row.secret_name}`);
	const rank = (row) => Object.keys(TONES).indexOf(getState(row));
	return [...byPath]
		.map(([path, rows]) => ({ ...rows[0], path, copies: rows.map((row) => row.external_name).filter(Boolean) }))
		.sort((a, b) => rank(a) - rank(b));
}

/**
 * Draw the number of secrets in each state.
 * @param {{sync_status: string}[]} secrets
 */
export const Counts = (secrets) =>
	h(
		"span",
		{ class: "row" },
		[...Map.groupBy(secrets, getState)].map(([state, { length }]) =>
			Badge(TONES[state], `${length.toLocaleString("en")} ${state.toLowerCase()}`),
		),
	);
