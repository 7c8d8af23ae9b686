// Send the requests for many items, several at a time.

import { getJobContext } from "./jobs.js";

const CONNECTIONS_MAX = 6; // as many as a browser opens to one server
const RETRY_DELAY_SECONDS_MAX = 60; // with a longer one, the page would seem to hang

let concurrency = CONNECTIONS_MAX;

/**
 * Adapt to the `token` of a new login, which is the result of lookup-self.
 * The last of a token's limited uses revokes it, so no other request may be in flight then.
 * @param {{num_uses: number} | null} token
 */
export const resetConcurrency = (token) => (concurrency = token?.num_uses ? 1 : CONNECTIONS_MAX);

/** Resolve after a delay, or once `signal` aborts. */
function sleep(seconds, signal) {
	const { promise, resolve } = Promise.withResolvers();
	setTimeout(resolve, seconds * 1000);
	signal?.addEventListener("abort", resolve);
	if (signal?.aborted) resolve();
	return promise.finally(() => signal?.removeEventListener("abort", resolve));
}

/**
 * Return the result of `task` for each item, in the order of `items`. No task starts after a failure, once `signal` has
 * aborted, or under another login or namespace. The error is thrown only when the running tasks have finished, so the
 * caller knows everything that they did.
 *
 * A task that a rate limit rejects starts again after `Retry-After`, and the remaining ones then run one at a time.
 * A task may therefore change something only with its last request.
 * @template Item, Result
 * @param {Item[]} items
 * @param {(item: Item) => Result | Promise<Result>} task
 * @param {AbortSignal} [signal]
 * @returns {Promise<Result[]>}
 */
export async function mapConcurrently(items, task, signal) {
	const context = getJobContext();
	const results = [];
	async function runTasksUntilFailure(indexes, errors) {
		for (const index of indexes) {
			try {
				signal?.throwIfAborted();
				if (getJobContext() !== context || context?.signal.aborted)
					throw new Error("The login or the namespace has changed.");
				results[index] = await task(items[index]);
			} catch (error) {
				errors.push(error);
			}
			if (errors.length) return;
		}
	}
	let pending = [...items.keys()];
	for (let workerCount = concurrency, backoff = 0; ; workerCount = 1) {
		const errors = [];
		const indexes = pending.values(); // shared by the workers
		await Promise.all(Array.from({ length: workerCount }, () => runTasksUntilFailure(indexes, errors)));
		if (!errors.length) return results;
		const remaining = pending.filter((index) => !(index in results));
		// `Retry-After` covers one request, and a task may need several.
		backoff = remaining.length < pending.length || !backoff ? 1 : backoff * 2;
		pending = remaining;
		const delays = errors.map((error) => (error.retryAfterSeconds || Infinity) * backoff);
		const delaySeconds = Math.max(...delays);
		if (delaySeconds > RETRY_DELAY_SECONDS_MAX) throw errors[delays.indexOf(delaySeconds)];
		await sleep(delaySeconds, context?.signal);
	}
}
