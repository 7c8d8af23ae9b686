// Apply an action to several items. Each is its own transaction, so the action can stop halfway, continue and be undone.

import { mapConcurrently } from "../concurrency.js";
import { formatNames } from "../format.js";
import { reportIfLoggedOut } from "../session.js";
import { announce, offerUndo } from "./status.js";

/**
 * Create the progress of an action. `run(items, task)` skips the items in `done`, so calling it again continues.
 * `uncertain` has the failed items whose request may have been applied even so. `settle()` waits for a run that
 * outlives its dialog. See `mapConcurrently` for what a task may do.
 */
export function createBatch() {
	let running = Promise.resolve();
	const batch = {
		/** @type {Map<string, any>} */
		done: new Map(),
		/** @type {Map<string, any>} */
		uncertain: new Map(),
		run: (/** @type {any[]} */ items, task) => (running = runRemaining(items, task)),
		settle: () => running.catch(() => {}),
		markDone(item) {
			batch.done.set(item.path, item);
			batch.uncertain.delete(item.path);
		},
	};
	async function runRemaining(items, task) {
		const remaining = items.filter(({ path }) => !batch.done.has(path));
		const total = batch.done.size + remaining.length;
		const pathByError = new Map();
		async function runItem(item) {
			try {
				await task(item);
			} catch (error) {
				pathByError.set(error, item.path);
				if (error.status === 0 || error.status >= 500) batch.uncertain.set(item.path, item);
				throw error;
			}
			batch.markDone(item);
		}
		await mapConcurrently(remaining, runItem).catch((error) => {
			reportIfLoggedOut(`The action in progress has stopped, with at least ${batch.done.size} of ${total} items done.`);
			const doubt = batch.uncertain.size ? `, and possibly ${formatNames([...batch.uncertain.keys()].sort())}` : "";
			const location = pathByError.has(error) ? `Stopped at ${pathByError.get(error)}: ` : "";
			throw new Error(`${batch.done.size} of ${total} done${doubt}. ${location}${error.message}`);
		});
	}
	return batch;
}

/**
 * Report how far an action in a folder got. `problem` says what it left out, and `revert` undoes it for one of `items`.
 * @param {{path: string}} folder
 * @param {{text: string, problem: any, effect: string, items: any[] | null, revert: (item: any) => Promise<unknown>}} result
 */
export function reportBatch(folder, { text, problem, effect, items, revert }) {
	const message = { text: problem ? `${text} ${problem}` : text, tone: problem ? "warning" : "ok" };
	if (!items?.length) return announce(message.text, message.tone);
	const batch = createBatch();
	// If a move back was applied without a response, its source is gone.
	const revertOnce = (item) =>
		revert(item).catch((error) => {
			if (error.status !== 404 || !batch.uncertain.has(item.path)) throw error;
		});
	offerUndo({ ...message, path: folder.path, effect, isResumable: true, undo: () => batch.run(items, revertOnce) });
}
