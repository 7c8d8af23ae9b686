import { buildTimeline, listProblems } from "/ui/pages/backups/drill_report.js";
import { estimateLag } from "/ui/pages/sites/lag.js";

const succeed = (...times) => times.map((time) => ({ time, isFailed: false }));
const LOAD = {
	startTime: 0,
	endTime: 7000,
	reads: succeed(100, 5100, 6900),
	writes: succeed(200, 3000),
	acknowledged: [{}, {}],
	staleReads: 0,
	lost: 0,
	unverified: 0,
};

export function drillFailsForEachLossAndForALongGap(assertEqual) {
	const check = (changes, state = "completed") => listProblems({ state, node: "n0" }, { ...LOAD, ...changes });
	assertEqual(check({}), []);
	assertEqual(listProblems({ state: "completed", node: "n0", successor: "n0" }, LOAD), ["No other node took over."]);
	assertEqual(check({ lost: 1, unverified: 2, staleReads: 3 }), [
		"1 acknowledged write is missing.",
		"2 acknowledged writes could not be read back.",
		"3 reads returned stale data.",
	]);
	assertEqual(check({ writes: [...succeed(200), { time: 3000, isFailed: true }, ...succeed(7001)] }), [
		"Writes stopped for 6.8 s, longer than 5 s.",
	]);
	assertEqual(check({ acknowledged: [] }, "running").length, 2);
}

export function drillFailsIfHalfOfTheRequestsOutsideTheGapFail(assertEqual) {
	const check = (...failures) =>
		listProblems(
			{ state: "completed", node: "n0", successor: "n1" },
			{ ...LOAD, reads: [...LOAD.reads, ...failures.map((sample) => ({ ...sample, isFailed: true }))] },
		);
	assertEqual(check({ time: 50 }, { time: 6000 }, { time: 6500 }), ["3 of 6 reads outside the longest gap failed."]);
	assertEqual(check({ time: 50 }, { time: 6000 }, { time: 6500, startTime: 5000 }, { time: 3000 }), []);
}

export function timelineCountsTheRequestsOfEachWholeSecond(assertEqual) {
	const { series } = buildTimeline({
		...LOAD,
		endTime: 2500,
		reads: [...succeed(0, 999), { time: 1000, isFailed: true }],
	});
	assertEqual(
		series.map(({ name, values }) => `${name} ${values}`),
		["Reads 2,0", "Writes 1,0", "Failed 0,1"],
	);
}

export function lagIsTheAgeOfTheFirstEntryThatTheSecondaryLacks(assertEqual) {
	const history = [10, 10, 12, 15].map((index, poll) => ({ time: 2000 * poll, index }));
	const estimate = (index) => Object.values(estimateLag(history, { last_remote_wal: index }));
	assertEqual([15, 10, 9].map(estimate), [
		[0, false],
		[2, false],
		[6, true],
	]);
}
