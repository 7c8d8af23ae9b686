// Guard changes to records that have no check-and-set, by reading them again just before a write.

import { announce, offerUndo } from "./components/status.js";
import { isEqual } from "./diff.js";

/** Throw unless `read()` still returns `expected`, which is null for a record that must not exist. */
export async function requireUnchanged(read, expected, name) {
	const current = await read();
	if (isEqual(current, expected)) return;
	if (expected === null) throw new Error(`${name} already exists.`);
	throw new Error(`${name} was ${current === null ? "deleted" : "changed"} in the meantime.`);
}

/** Report a change, and offer to `revert` it for as long as `read()` returns what it does now, or `expected`. */
export async function offerRevert({ name, read, revert, expected = undefined, ...message }) {
	expected ??= await read().catch(() => undefined);
	if (expected === undefined) return announce(message.text); // the change itself has succeeded
	async function undo() {
		await requireUnchanged(read, expected, name);
		await revert();
	}
	offerUndo({ ...message, undo });
}
