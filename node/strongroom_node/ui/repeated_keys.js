// Reject a key with two values in JSON that a person wrote. A parser keeps only the last value.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}:]|[^[\]{}:,"\s]+/g;
// The keys that are used as comments, which JSON lacks.
const COMMENT_KEY = /^([_$]+comment_*|\/\/|#)$/;

function joinValue(tokens, start) {
	let end = start;
	for (let depth = 0; end === start || depth; end++)
		depth += Number("{[".includes(tokens[end])) - Number("}]".includes(tokens[end]));
	return tokens.slice(start, end).join();
}

/** Throw an Error if an object at any depth has a key twice, with different values. `text` must be valid JSON. */
export function rejectRepeatedKeys(/** @type {string} */ text) {
	const tokens = text.match(TOKEN);
	const openObjects = []; // where the value of each key starts
	for (const [index, token] of tokens.entries()) {
		if (token === "{") openObjects.push(new Map());
		else if (token === "}") openObjects.pop();
		else if (token === ":") {
			const key = JSON.parse(tokens[index - 1]);
			const start = openObjects.at(-1).get(key);
			if (start && !COMMENT_KEY.test(key) && joinValue(tokens, start) !== joinValue(tokens, index + 1))
				throw new Error(`The key “${key}” appears twice.`);
			openObjects.at(-1).set(key, index + 1);
		}
	}
}
