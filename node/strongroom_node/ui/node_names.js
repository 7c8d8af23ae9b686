// Name the nodes. One without a configured `node_id` has a UUID, which means nothing to an operator, so its address is shown.

import { loadCapabilities, PREVIEW, read } from "./api.js";
import { shortenUUIDs } from "./format.js";
import { currentNamespace } from "./router.js";
import { session } from "./session.js";

const MEMBERS = "sys/ha-status";
const UUID = /\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b/g;
const TIMEOUT_MS = 3000; // a standby holds a request while it waits for a leader

const cachesByLogin = new WeakMap();

/** Return the cache of the current login. Another user of this tab may not be allowed to see the addresses. */
function getCache() {
	const login = session.token ?? session;
	if (!cachesByLogin.has(login)) cachesByLogin.set(login, { names: new Map(), requested: new Set() });
	return cachesByLogin.get(login);
}

const isGenerated = (id) => Boolean(id) && id.match(UUID)?.[0] === id;

/** Return the host and port that only this member has. All can advertise the API address of one load balancer. */
function findUniqueHost(member, members) {
	for (const field of ["api_address", "cluster_address"]) {
		const parseHost = (node) => URL.parse(node[field] ?? "")?.host;
		const host = parseHost(member);
		if (host && members.every((other) => other === member || parseHost(other) !== host)) return host;
	}
	return null;
}

/** Cache the names of the members that `sys/ha-status` lists. A former member's address may now be another node's. */
export function cacheNodeNames(/** @type {any[]} */ members) {
	const generated = members.filter(({ node_id: id }) => isGenerated(id));
	getCache().names = new Map(generated.map((member) => [member.node_id, findUniqueHost(member, members)]));
}

/** Load the names if one of `ids` needs them and the token may list the nodes. Never throws. */
export async function loadNodeNames(/** @type {string[]} */ ids) {
	const current = getCache();
	const missing = ids.filter((id) => isGenerated(id) && !current.names.has(id) && !current.requested.has(id));
	if (!missing.length || currentNamespace()) return; // only the root namespace lists the nodes
	try {
		if ((await loadCapabilities([MEMBERS]))(MEMBERS, "read")) {
			const { nodes } = await read(MEMBERS, {}, AbortSignal.timeout(TIMEOUT_MS), PREVIEW);
			if (current === getCache()) cacheNodeNames(nodes);
		}
	} catch (error) {
		if (!error.status || error.status >= 500) return; // the next call retries
	}
	for (const id of missing) current.requested.add(id);
}

/** Return a node's configured ID, or else its address. If that is unknown or shared, return the start of its UUID. */
export const formatNode = (/** @type {string} */ id) =>
	isGenerated(id) ? (getCache().names.get(id) ?? shortenUUIDs(id)) : id;

/** Name the nodes within a message of the server. A command needs the ID, so do not pass a text that quotes one. */
export const formatNodesIn = (/** @type {string} */ text) => text.replace(UUID, (id) => getCache().names.get(id) ?? id);
