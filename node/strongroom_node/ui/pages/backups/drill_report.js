// Evaluate the measurements of a drill, by the rules of `operator drill`. This module does no I/O.

import { pluralize } from "../../format.js";
import { formatNode, formatNodesIn } from "../../node_names.js";

/** @typedef {{time: number, isFailed: boolean, startTime?: number}} Sample A finished request. */
/** @typedef {{startTime: number, endTime: number, reads: Sample[], writes: Sample[], acknowledged: any[], staleReads: number, lost: number, unverified: number}} Measurements */

export const GAP_SECONDS_MAX = 5;
const FAILED_SHARE_LIMIT = 0.5; // of the requests outside the gap

/** Return the start and the end of the longest time without a success. */
function locateLongestGap(/** @type {Sample[]} */ samples, { startTime, endTime }) {
	const successes = samples.filter(({ time, isFailed }) => !isFailed && time <= endTime).map(({ time }) => time);
	const times = [startTime, ...successes, endTime];
	const gaps = times.slice(1).map((end, index) => ({ start: times[index], end }));
	return gaps.reduce((longest, gap) => (gap.end - gap.start > longest.end - longest.start ? gap : longest));
}

/** Return the longest time without a success in seconds, including the start and the end. */
export function findLongestGap(/** @type {Sample[]} */ samples, load) {
	const { start, end } = locateLongestGap(samples, load);
	return (end - start) / 1000;
}

/** Describe too many failures among the requests that were never in flight during the longest gap. */
function describeFailures(name, /** @type {Sample[]} */ samples, load) {
	const { start, end } = locateLongestGap(samples, load);
	const outside = samples.filter(({ time, startTime = time }) => time <= start || startTime >= end);
	const count = outside.filter(({ isFailed }) => isFailed).length;
	const isTooMany = count >= Math.max(1, FAILED_SHARE_LIMIT * outside.length);
	return isTooMany && `${count} of ${outside.length} ${name} outside the longest gap failed.`;
}

/** Return why the drill failed; nothing if it passed. `drill` is the server's description. */
export function listProblems(drill, /** @type {Measurements} */ load) {
	const gaps = Object.entries({ Reads: load.reads, Writes: load.writes }).map(([name, samples]) => {
		const gap = findLongestGap(samples, load);
		return gap > GAP_SECONDS_MAX && `${name} stopped for ${gap.toFixed(1)} s, longer than ${GAP_SECONDS_MAX} s.`;
	});
	return [
		drill.state === "aborted" && `The drill was aborted: ${formatNodesIn(drill.abort_reason ?? "")}.`,
		drill.state === "running" &&
			`The node ${formatNode(drill.node)} did not report back after the fault. Check its log.`,
		drill.state === "completed" && drill.successor === drill.node && "No other node took over.",
		load.lost && `${pluralize(load.lost, "acknowledged write is", "acknowledged writes are")} missing.`,
		load.unverified && `${pluralize(load.unverified, "acknowledged write")} could not be read back.`,
		load.staleReads && `${pluralize(load.staleReads, "read")} returned stale data.`,
		!load.acknowledged.length && "No write was acknowledged.",
		...gaps,
		describeFailures("reads", load.reads, load),
		describeFailures("writes", load.writes, load),
	].filter(Boolean);
}

/** Count the finished requests in each whole second, for `TimeChart`. */
export function buildTimeline(/** @type {Measurements} */ { startTime, endTime, reads, writes }) {
	const times = Array.from(
		{ length: Math.floor((endTime - startTime) / 1000) },
		(_, index) => startTime + 1000 * index,
	);
	const count = (samples, hasFailed) =>
		times.map(
			(start) =>
				samples.filter(({ time, isFailed }) => isFailed === hasFailed && time >= start && time < start + 1000).length,
		);
	return {
		times,
		series: [
			{ name: "Reads", values: count(reads, false) },
			{ name: "Writes", values: count(writes, false), tone: "ok" },
			{ name: "Failed", values: count([...reads, ...writes], true), tone: "danger" },
		],
	};
}
