// Apply what a user changed in a form to the current state, which a colleague may have changed meanwhile.

import { diffObjects, isEqual } from "./diff.js";

/**
 * Apply the changes from `base` to `edited` to the object `current`. `conflicts` has the keys that both sides changed
 * differently; `merged` has the user's value for them.
 */
export function mergeObjects(base, edited, current) {
	const theirs = new Map(diffObjects(base, current).map((change) => [change.key, change]));
	const merged = new Map(Object.entries(current));
	const conflicts = [];
	for (const mine of diffObjects(base, edited)) {
		if (theirs.has(mine.key) && !isEqual(theirs.get(mine.key), mine)) conflicts.push(mine.key);
		if (mine.change === "removed") merged.delete(mine.key);
		else merged.set(mine.key, mine.after);
	}
	return { merged: Object.fromEntries(merged), conflicts };
}

/** Apply the additions and removals from `base` to `edited` to the list `current`. They cannot conflict. */
export function mergeNames(base, edited, current) {
	const [before, after] = [new Set(base), new Set(edited)];
	const kept = current.filter((name) => after.has(name) || !before.has(name));
	return [...new Set([...kept, ...edited.filter((name) => !before.has(name))])];
}
