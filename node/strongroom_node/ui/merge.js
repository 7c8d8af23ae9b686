// Apply what a user changed in a form to the current state, which a colleague may have changed meanwhile.

import { diffObjects, isEqual, isObject } from "./diff.js";
import { isEmpty } from "./field_values.js";
import { formatLabel } from "./format.js";

const QUOTED_CHARACTERS_MAX = 200; // of a colleague's value in the message about a conflict
const SAVE_ATTEMPTS_MAX = 10; // each failed attempt means that a colleague's save has succeeded

/** Call `save`, which reads a record and writes onto it, and again for as long as the record changes in between. */
export async function retryIfChanged(save) {
	for (let attempt = 1; ; attempt++) {
		try {
			return await save();
		} catch (error) {
			if (error.status !== 412 || attempt === SAVE_ATTEMPTS_MAX) throw error;
		}
	}
}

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

// A read returns null for a list that was never set.
const isSame = (a, b) => isEqual(a, b) || (isEmpty(a) && isEmpty(b));

/** Return the fields of `edited` that differ from `base`. */
export const selectChanges = (base, edited) =>
	Object.fromEntries(Object.entries(edited).filter(([key, value]) => !isSame(base[key], value)));

/** Return the value to write for a field, and whether that overwrites a colleague's change. */
export function mergeField(base, edited, current, isOrdered = false) {
	if (isSame(base, current) || isSame(edited, current)) return { value: edited, isConflict: false };
	const areAll = (test) => [base, edited, current].every((value) => value == null || test(value));
	const isNames = (value) => Array.isArray(value) && value.every((name) => typeof name === "string");
	let [value, isConflict] = [edited, true];
	if (!isOrdered && areAll(isNames)) {
		[value, isConflict] = [mergeNames(base ?? [], edited ?? [], current ?? []), false];
	} else if (areAll(isObject)) {
		const { merged, conflicts } = mergeObjects(base ?? {}, edited ?? {}, current ?? {});
		[value, isConflict] = [merged, conflicts.length > 0];
	}
	// Two removals must not add up to an empty value, which often means that there is no restriction.
	return isEmpty(value) && !isEmpty(edited) ? { value: edited, isConflict: true } : { value, isConflict };
}

function describeChange(label, value) {
	const text = Array.isArray(value) ? value.join(", ") : isObject(value) ? JSON.stringify(value) : String(value);
	if (isEmpty(value)) return `“${label}” is now empty`;
	return text.length > QUOTED_CHARACTERS_MAX ? `“${label}” has another value` : `“${label}” is now “${text.trim()}”`;
}

/**
 * Return `rebase(changes)` for a form that has loaded the record `base`. It reads the record again, and resolves to that
 * `current` record and to the `changes` to write onto it. It throws if the record is gone, or if a colleague has changed
 * the same thing. After that error's `overwrite()`, the user's value replaces the one that the error has shown.
 * `fields` are the declarations, if there are any: they have the labels, and tell which lists have an order.
 * @param {{name: string, base: any, read: () => Promise<any>, fields?: any[]}} options
 */
export function createRebase({ name, base, read, fields = [] }) {
	const overwritten = new Map();
	const findField = (key) => fields.find((field) => field.name === key);
	return async (/** @type {Record<string, any>} */ edited) => {
		const current = await read();
		if (!current) throw new Error(`${name} was deleted in the meantime.`);
		/** @type {Record<string, any>} */
		const changes = {};
		const conflicts = [];
		for (const key of Object.keys(edited)) {
			const field = findField(key);
			const isOrdered = Boolean(field) && !field.isCommaSeparated && !field.of;
			const { value, isConflict } = mergeField(base[key], edited[key], current[key], isOrdered);
			changes[key] = value;
			if (isConflict && !(overwritten.has(key) && isEqual(overwritten.get(key), current[key]))) conflicts.push(key);
		}
		if (!conflicts.length) return { changes, current };
		const details = conflicts.map((key) => describeChange(findField(key)?.label ?? formatLabel(key), current[key]));
		function overwrite() {
			for (const key of conflicts) overwritten.set(key, current[key]);
		}
		throw Object.assign(new Error(`Not saved: ${name} was changed in the meantime. ${details.join("; ")}.`), {
			overwrite,
		});
	};
}
