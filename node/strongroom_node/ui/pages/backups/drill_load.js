// Keep the cluster under a light load during a drill, and then read every acknowledged write back.

import { PREVIEW, read, write } from "../../api.js";
import { redraw } from "../../render.js";

export const DRILL = "sys/drill";
/** Stands for the keys of the load when the capabilities are looked up. */
export const DRILL_KEY = "strongroom-drill/key-0";

const INTERVAL_MS = 200; // one read and one write start in each interval
const IN_FLIGHT_MAX = 2; // of reads, and of writes; a browser opens only six connections to a host
const REQUEST_TIMEOUT_MS = 10_000; // twice as long as a node holds a request while it waits for a leader
const POLL_INTERVAL_MS = 500;
const POLL_TIMEOUT_MS = 3000; // a load balancer may pass a poll to the silent node
const SETTLE_MS = 2000; // after the fault, to catch a second election when the drilled node rejoins
const RECOVERY_MS_MAX = 20_000; // several elections at the slowest Raft timings
const VERIFY_MS_MAX = 30_000; // half of the time for which the server keeps the mount

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const limit = (signal, ms) => AbortSignal.any([signal, AbortSignal.timeout(ms)]);

/** @returns {import("./drill_report.js").Measurements} */
export const createMeasurements = () => ({
	startTime: Date.now(),
	endTime: Date.now(),
	reads: [],
	writes: [],
	acknowledged: [],
	staleReads: 0,
	lost: 0,
	unverified: 0,
});

/** Return whether a key has the value that was written. Throws if the read fails. */
const hasValue = async ({ path, value }, signal) =>
	(await read(path, {}, limit(signal, REQUEST_TIMEOUT_MS), PREVIEW))?.value === value;

/** Start the load. Return a function that stops it and waits for the requests in flight. */
function startLoad({ load, drill }, signal) {
	const { mount, id } = drill;
	let count = 0;
	async function writeKey() {
		const entry = { path: `${mount}key-${count}`, value: `${id}-${count++}` };
		await write(entry.path, { value: entry.value }, limit(signal, REQUEST_TIMEOUT_MS), PREVIEW);
		load.acknowledged.push(entry);
	}
	async function readKey() {
		if (!(await hasValue(load.acknowledged.at(-1), signal))) load.staleReads++;
	}
	function start(samples, inFlight, operation) {
		if (inFlight.size >= IN_FLIGHT_MAX) return;
		const startTime = Date.now();
		const record = (isFailed) => () => {
			samples.push({ time: Date.now(), isFailed, startTime });
			inFlight.delete(request);
		};
		const request = operation().then(record(false), record(true));
		inFlight.add(request);
	}
	const reads = new Set();
	const writes = new Set();
	const timer = setInterval(() => {
		start(load.writes, writes, writeKey);
		if (load.acknowledged.length) start(load.reads, reads, readKey);
	}, INTERVAL_MS);
	return () => {
		clearInterval(timer);
		load.endTime = Date.now();
		return Promise.all([...reads, ...writes]);
	};
}

async function waitForOutcome(run, signal) {
	const { load } = run;
	const faultTime = load.startTime + run.drill.warmup_seconds * 1000;
	const resumeTime = faultTime + run.drill.seconds * 1000;
	const hasRecovered = (samples) => samples.some(({ time, isFailed }) => !isFailed && time > resumeTime);
	let settleTime = resumeTime + SETTLE_MS;
	while (!signal.aborted && Date.now() < resumeTime + RECOVERY_MS_MAX) {
		const now = (load.endTime = Date.now());
		run.phase = now < faultTime ? "warm-up" : run.drill.state === "running" ? "fault" : "recovery";
		redraw();
		if (run.drill.state === "running") {
			const status = await read(DRILL, {}, limit(signal, POLL_TIMEOUT_MS), PREVIEW).catch(() => null);
			if (status?.latest?.id === run.drill.id) run.drill = status.latest;
			settleTime = Math.max(settleTime, Date.now() + SETTLE_MS);
		} else if (run.drill.state === "aborted" || (now >= settleTime && [load.reads, load.writes].every(hasRecovered))) {
			return;
		}
		await sleep(POLL_INTERVAL_MS);
	}
}

async function verifyWrites(load, signal) {
	const deadline = Date.now() + VERIFY_MS_MAX;
	for (const entry of load.acknowledged) {
		let isStored = null;
		while (isStored === null && Date.now() < deadline && !signal.aborted)
			isStored = await hasValue(entry, signal).catch(() => sleep(INTERVAL_MS).then(() => null));
		if (isStored === null) load.unverified++;
		else if (!isStored) load.lost++;
	}
}

/** Measure a drill that has started. This updates the `phase`, `drill` and `load` of `run`, until `signal` aborts. */
export async function measureDrill(run, signal) {
	const stopLoad = startLoad(run, signal);
	try {
		await waitForOutcome(run, signal);
	} finally {
		await stopLoad();
	}
	run.phase = "verification";
	redraw();
	await verifyWrites(run.load, signal);
}
