// Load a page's status again while the page is open, and say how old it is.

import { ApprovalError, MFA_REQUIRED, PREVIEW } from "../api.js";
import { formatTime } from "../format.js";
import { h, redraw } from "../render.js";
import { session } from "../session.js";
import { repeat } from "../timers.js";
import { Notice } from "./basics.js";

export const POLL_INTERVAL_MS = 10_000; // every poll adds entries to the audit log
const TICK_MS = 500; // so that a tab which was hidden catches up at once

const needsPrompt = (error) => error instanceof ApprovalError || MFA_REQUIRED.test(error?.message);

/**
 * Call `load(options)` periodically until `signal` aborts. It passes `options` to its requests, and stores the result.
 * `start()` is the first load, which may prompt. If it throws, the page does not open, and nothing is polled. After a
 * later failure the last status stays, and `error` is set. `view(...content)` draws the status with its time.
 * @param {AbortSignal} signal
 * @param {(options: object) => Promise<unknown>} load
 * @param {() => number} [getIntervalMs] The current interval. Infinity suspends the polling.
 */
export function watchStatus(signal, load, getIntervalMs = () => POLL_INTERVAL_MS) {
	let loadedAt = 0;
	let attemptedAt = 0;
	let queue = Promise.resolve();
	async function attempt(options) {
		await load(options);
		attemptedAt = loadedAt = Date.now();
		live.error = null;
	}
	// One at a time, because a slow poll would otherwise replace the status that was loaded after a change.
	const refresh = () =>
		(queue = queue
			.then(() => attempt(PREVIEW))
			.catch((error) => {
				attemptedAt = Date.now();
				live.error = error;
			})
			.then(redraw));
	function view(...content) {
		const time = h("time", { datetime: new Date(loadedAt).toISOString() }, formatTime(loadedAt));
		const AsOf = () => loadedAt > 0 && h("p", { class: "help" }, "Status as of ", time);
		return [
			live.error && Notice("danger", `This page is out of date: ${live.error.message}`, AsOf()),
			content,
			!live.error && AsOf(),
		];
	}
	const live = { error: null, start: () => attempt({}), refresh, view };
	// Polls would spend a token's limited uses. One that needs a prompt can only add another denial to the audit log.
	const canPoll = () => attemptedAt > 0 && !session.token?.num_uses && !needsPrompt(live.error);
	const isDue = () => canPoll() && Date.now() - attemptedAt >= getIntervalMs();
	repeat(signal, TICK_MS, () => isDue() && refresh());
	return live;
}
