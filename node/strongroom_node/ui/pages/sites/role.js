// Find out whether this node belongs to a secondary site, where the login and most pages cannot work.

import { send } from "../../api.js";
import { session } from "../../session.js";

export const SITES = "sys/replication/dr/status";
const TIMEOUT_MS = 10_000; // the login waits for this request
// Browsers log any other status as an error.
const QUERY = { standbycode: 200, sealedcode: 200, uninitcode: 200, drsecondarycode: 200, performancestandbycode: 200 };

/** Return the node's `sys/health`, which needs no token and is not audited. */
export const readHealth = () =>
	send({ method: "GET", path: "sys/health", query: QUERY, token: "", namespace: "", timeoutMs: TIMEOUT_MS });

/** Return whether to show the secondary's screen. A user who is logged in can browse a secondary that serves reads. */
export async function needsSecondaryScreen() {
	const health = await readHealth().catch(() => null); // the login reports an unreachable server
	return health?.replication_dr_mode === "secondary" && !(health.performance_standby && session.token);
}
