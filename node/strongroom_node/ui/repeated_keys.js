// Find repeated keys in JSON that a person wrote. A parser keeps only the last value of each.

/** Return each key that its object already has, at any depth. `text` must be valid JSON. */
export function listRepeatedKeys(/** @type {string} */ text) {
	const repeated = [];
	const openObjects = [];
	for (const [token, string, colon] of text.matchAll(/("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|[{}]/g)) {
		if (token === "{") openObjects.push(new Set());
		else if (token === "}") openObjects.pop();
		else if (colon) {
			const key = JSON.parse(string);
			if (openObjects.at(-1).has(key)) repeated.push(key);
			openObjects.at(-1).add(key);
		}
	}
	return repeated;
}

/** Throw an Error that names the first repeated key of valid JSON. */
export function rejectRepeatedKeys(/** @type {string} */ text) {
	const [key] = listRepeatedKeys(text);
	if (key !== undefined) throw new Error(`The key “${key}” appears twice.`);
}
