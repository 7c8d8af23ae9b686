// Results that the server scans for in steps, each continued with a cursor. A step may find nothing.

import { pluralize } from "../format.js";
import { h, redraw } from "../render.js";
import { Button, Notice } from "./basics.js";
import { Failure, Placeholder } from "./page.js";

const LONG_LIST_ITEMS = 100; // a shorter list is drawn faster than a step arrives

const Hidden = (count) =>
	Notice("warning", `A deny rule in your policies hides ${pluralize(count, "entry", "entries")}.`);

/**
 * Start a scan. `step(cursor)` returns `{items, next, hidden}`, and is repeated until `pageSize` more items have arrived or
 * `next` is empty. `hidden` counts the items that the server skipped because of a `deny`.
 * `started` resolves after the first step, and `view(Results, Nothing)` draws the current state.
 */
export function startScan({ step, signal, pageSize = 100 }) {
	const scan = { items: [], next: "", hidden: 0, isBusy: false, error: null };
	let drawnCount = 0;
	async function advance(target) {
		Object.assign(scan, { isBusy: true, error: null });
		try {
			const { items, next, hidden = 0 } = await step(scan.next);
			Object.assign(scan, { items: scan.items.concat(items), next, hidden: scan.hidden + hidden });
		} catch (error) {
			scan.error = error;
		}
		scan.isBusy = Boolean(scan.next) && !scan.error && !signal.aborted && scan.items.length < target;
		if (scan.isBusy) advance(target);
		// Drawing all rows after every step would take quadratic time, so a long list waits until it has doubled.
		if (signal.aborted || (scan.isBusy && drawnCount >= LONG_LIST_ITEMS && scan.items.length < 2 * drawnCount)) return;
		drawnCount = scan.items.length;
		redraw();
	}
	scan.started = advance(pageSize);
	/** Replace the items with a new scan of the same length. `options` go to `step`. Throws what a step throws. */
	scan.reload = async (options) => {
		if (scan.isBusy) return;
		const shown = scan.items;
		const result = { items: [], next: "", hidden: 0, error: null };
		do {
			const { items, next, hidden = 0 } = await step(result.next, options);
			Object.assign(result, { items: result.items.concat(items), next, hidden: result.hidden + hidden });
		} while (result.next && result.items.length < Math.max(shown.length, pageSize));
		if (!scan.isBusy && scan.items === shown) Object.assign(scan, result);
	};
	scan.view = (Results, Nothing) => [scan.hidden > 0 && Hidden(scan.hidden), Items(Results, Nothing)];
	function Items(Results, Nothing) {
		if (!scan.items.length) return scan.error ? Failure(scan.error) : scan.isBusy ? Placeholder() : Nothing();
		const onclick = () => advance(scan.items.length + pageSize);
		return h(
			"div",
			{ class: "stack tight" },
			Results(scan.items),
			scan.error && Notice("danger", `These results are incomplete: ${scan.error.message}`),
			scan.next && h("div", null, Button({ busy: scan.isBusy, onclick }, scan.isBusy ? "Loading…" : "Load more")),
		);
	}
	return scan;
}
