import { mapConcurrently } from "/ui/concurrency.js";
import { getJobContext, setJobContext } from "/ui/jobs.js";

const ITEMS = [...Array(20).keys()];
const buildRateLimit = (retryAfterSeconds) => Object.assign(new Error("rate limit"), { retryAfterSeconds });

// Run `task` for each item without waiting for timers. Later items finish sooner, and nothing else runs in between.
async function record(task, signal) {
	const log = { started: [], peaks: [0], delays: [], inFlight: 0, results: null, error: "" };
	const { setTimeout } = window;
	window.setTimeout = (callback, delayMs) => {
		log.delays.push(delayMs / 1000);
		log.peaks.push(0);
		callback();
	};
	async function run(item) {
		log.started.push(item);
		log.peaks.push(Math.max(log.peaks.pop(), ++log.inFlight));
		for (let turn = item; turn < ITEMS.length; turn++) await null;
		log.inFlight--;
		return task(item, log);
	}
	log.results = await mapConcurrently(ITEMS, run, signal).catch((error) => {
		log.error = error.message;
	});
	window.setTimeout = setTimeout;
	return log;
}

export async function sixTasksRunAtATimeAndResultsKeepTheirOrder(assertEqual) {
	const { results, peaks } = await record((item) => item);
	assertEqual([results, peaks], [ITEMS, [6]]);
}

export async function failureStartsNoTaskAndWaitsForTheRunningOnes(assertEqual) {
	const { started, inFlight, error } = await record((item) => {
		if (item === 0) throw new Error("denied");
		if (item === 5) throw buildRateLimit(1);
	});
	assertEqual([started.length < 12, inFlight, error], [true, 0, "denied"]);
}

export async function rateLimitedTasksRunAgainOneAtATimeAfterTheLongestDelay(assertEqual) {
	const { results, peaks, delays, started } = await record((item, log) => {
		if (!log.delays.length && (item === 4 || item === 5)) throw buildRateLimit(item);
		return item;
	});
	assertEqual([results, peaks, delays, started.length], [ITEMS, [6, 1], [5], ITEMS.length + 2]);
}

export async function delayDoublesWithoutProgressUpToAMinute(assertEqual) {
	for (const [seconds, expected] of [
		[1, [1, 2, 4, 8, 16, 32]],
		[60, [60]],
		[61, []],
	]) {
		const { delays, error } = await record(() => Promise.reject(buildRateLimit(seconds)));
		assertEqual([delays, error], [expected, "rate limit"]);
	}
}

export async function delayDoesNotGrowWhileTasksComplete(assertEqual) {
	const { results, delays } = await record((item, log) =>
		item > log.delays.length ? Promise.reject(buildRateLimit(60)) : item,
	);
	assertEqual([results, delays.length], [ITEMS, ITEMS.length - 1]);
}

export async function noTaskStartsAfterAnAbortOrUnderAnotherLoginOrNamespace(assertEqual) {
	const controller = new AbortController();
	const aborted = await record(() => controller.abort(), controller.signal);
	const context = getJobContext();
	const moved = await record(() => setJobContext({ ...context, namespace: "other" }));
	const login = new AbortController();
	setJobContext({ ...context, signal: login.signal });
	const loggedOut = await record(() => login.abort());
	setJobContext(context);
	for (const { started, error } of [aborted, moved, loggedOut])
		assertEqual([started.length, Boolean(error)], [6, true]);
}
