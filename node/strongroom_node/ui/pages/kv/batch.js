// Apply an action to several items. Each is its own transaction, so the action can stop halfway, continue and be undone.

import { announce, offerUndo } from "../../components/status.js";

/**
 * Create the progress of an action. `run(items, task)` skips the items in `done`, so calling it again continues.
 * `failed` is the item at which it stopped, whose request may have been applied even so. `settle()` waits for a run
 * that outlives its dialog.
 */
export function createBatch() {
	let running = Promise.resolve();
	const batch = {
		/** @type {Map<string, any>} */
		done: new Map(),
		failed: null,
		run: (/** @type {any[]} */ items, task) => (running = runRemaining(items, task)),
		settle: () => running.catch(() => {}),
	};
	async function runRemaining(items, task) {
		const remaining = items.filter(({ path }) => !batch.done.has(path));
		const total = batch.done.size + remaining.length;
		for (const item of remaining) {
			try {
				await task(item);
			} catch (error) {
				batch.failed = item;
				throw new Error(`${batch.done.size} of ${total} done. Stopped at ${item.path}: ${error.message}`);
			}
			batch.done.set(item.path, item);
		}
		batch.failed = null;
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
	offerUndo({ ...message, path: folder.path, effect, undo: () => createBatch().run(items, revert) });
}
