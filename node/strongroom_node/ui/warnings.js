// The warnings of the server's responses. `send` adds them and the status region draws them, so no page can drop one.

import { redraw } from "./render.js";

/** For each text, the number of navigations that it outlasts. */
const shown = new Map();
/** The texts of this page's reads, which a poll would bring back after they were dismissed. */
const seenInReads = new Set();
let currentPage = "";

export const listWarnings = () => [...shown.keys()];
export const dismissWarnings = () => shown.clear();

/** Show warnings. Those of a change stay on the next page too, which is often its result. */
export function addWarnings(/** @type {string[]} */ texts, /** @type {boolean} */ isRead) {
	for (const text of texts) {
		if (isRead && seenInReads.has(text)) continue;
		if (isRead) seenInReads.add(text);
		if (!shown.has(text)) redraw();
		shown.set(text, isRead ? 0 : 1);
	}
}

/** Remove the warnings of earlier pages. `page` identifies the one that opens. */
export function leaveWarnings(/** @type {string} */ page) {
	seenInReads.clear();
	if (page === currentPage) return;
	currentPage = page;
	for (const [text, navigations] of shown) {
		if (navigations) shown.set(text, navigations - 1);
		else shown.delete(text);
	}
}
