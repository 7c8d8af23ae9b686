// Estimate a secondary's lag at the primary, which knows only log indexes. This module does no I/O.

/**
 * Return `{seconds, isLowerBound}`: for how long the primary has had an entry that the secondary lacks.
 * @param {{time: number, index: number}[]} history The primary's last index at each poll, oldest first.
 * @param {{last_remote_wal: number}} link
 */
export function estimateLag(history, link) {
	const first = history.find(({ index }) => index > link.last_remote_wal);
	return { seconds: first ? (history.at(-1).time - first.time) / 1000 : 0, isLowerBound: first === history[0] };
}
