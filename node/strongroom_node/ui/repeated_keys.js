// Reject repeated keys in JSON that a person wrote. A parser keeps only the last value of each.

/** Throw an Error if an object at any depth has a key twice. `text` must be valid JSON. */
export function rejectRepeatedKeys(/** @type {string} */ text) {
	const openObjects = [];
	for (const [token, string, colon] of text.matchAll(/("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|[{}]/g)) {
		if (token === "{") openObjects.push(new Set());
		else if (token === "}") openObjects.pop();
		else if (colon) {
			const key = JSON.parse(string);
			if (openObjects.at(-1).has(key)) throw new Error(`The key “${key}” appears twice.`);
			openObjects.at(-1).add(key);
		}
	}
}
