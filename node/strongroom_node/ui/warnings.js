// The warnings of the server's responses. `send` adds them and the status region draws them, so no page can drop one.

import { redraw } from "./render.js";

/** For each text, the number of navigations that it outlasts. */
const shown = new Map();
/** The texts of this page's reads, which a poll would bring back after they were dismissed. */
const seenInReads = new Set();
let currentPage = "";
let cleanupCount = 0;
/** The API takes a group's members as a whole list, which pages derive from the removals that their user has chosen. */
const REMOVED_MEMBERS = /(^|; )the members that member_\w+_ids does not list have left the group ".*?"(?=; |$)/g;

export const listWarnings = () => [...shown.keys()];
export const dismissWarnings = () => shown.clear();

/** Show warnings. Those of a change stay on the next page too, which is often its result. */
export function addWarnings(/** @type {string[]} */ texts, /** @type {boolean} */ isRead) {
	if (cleanupCount) return;
	for (const text of texts.map((each) => each.replace(REMOVED_MEMBERS, "").replace(/^; /, "")).filter(Boolean)) {
		if (isRead && seenInReads.has(text)) continue;
		if (isRead) seenInReads.add(text);
		if (!shown.has(text)) redraw();
		shown.set(text, isRead ? 0 : 1);
	}
}

/** Run `task`, which removes what the page itself has created. The warnings of its requests are about no user's change. */
export async function cleanUp(/** @type {() => Promise<unknown>} */ task) {
	cleanupCount++;
	try {
		await task();
	} finally {
		cleanupCount--;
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
