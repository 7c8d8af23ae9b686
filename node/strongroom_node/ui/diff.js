// Compare texts and JSON objects.

const TABLE_CELLS_MAX = 4_000_000; // 16 MB; beyond that, the changed part is shown as removed and added whole

export const isObject = (value) =>
	value !== null && typeof value === "object" && !Array.isArray(value) && !JSON.isRawJSON?.(value);

const sortKeys = (_, value) =>
	isObject(value) ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))) : value;

/** Return whether two JSON values are equal, regardless of the order of their keys. */
export const isEqual = (a, b) => JSON.stringify(a, sortKeys) === JSON.stringify(b, sortKeys);

/** Return `{key, change, before, after}` for each key that was added, removed or changed. */
export function diffObjects(before, after) {
	return [...new Set([...Object.keys(before), ...Object.keys(after)])].sort().flatMap((key) => {
		if (!Object.hasOwn(before, key)) return { key, change: "added", after: after[key] };
		if (!Object.hasOwn(after, key)) return { key, change: "removed", before: before[key] };
		return isEqual(before[key], after[key]) ? [] : { key, change: "changed", before: before[key], after: after[key] };
	});
}

/** Return `{sign, text}` for each line of a shortest edit script. The sign is `+`, `-` or a space. */
export function diffLines(before, after) {
	const [a, b] = [before, after].map((text) => (text ? text.split("\n") : []));
	const mark = (sign, lines) => lines.map((text) => ({ sign, text }));
	let start = 0;
	let end = 0;
	while (start < Math.min(a.length, b.length) && a[start] === b[start]) start++;
	while (start + end < Math.min(a.length, b.length) && a.at(-1 - end) === b.at(-1 - end)) end++;
	const [removed, added] = [a, b].map((lines) => lines.slice(start, lines.length - end));
	const isSmall = removed.length * added.length <= TABLE_CELLS_MAX;
	const middle = isSmall ? alignLines(removed, added) : [...mark("-", removed), ...mark("+", added)];
	return [...mark(" ", a.slice(0, start)), ...middle, ...mark(" ", a.slice(a.length - end))];
}

// common[i][j] is the length of the longest common subsequence of a[i:] and b[j:].
function alignLines(a, b) {
	const common = Array.from({ length: a.length + 1 }, () => new Uint32Array(b.length + 1));
	for (let i = a.length - 1; i >= 0; i--) {
		for (let j = b.length - 1; j >= 0; j--) {
			common[i][j] = a[i] === b[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
		}
	}
	const lines = [];
	for (let i = 0, j = 0; i < a.length || j < b.length; ) {
		if (a[i] === b[j]) {
			lines.push({ sign: " ", text: b[j++] });
			i++;
		} else if (j === b.length || (i < a.length && common[i + 1][j] >= common[i][j + 1]))
			lines.push({ sign: "-", text: a[i++] });
		else lines.push({ sign: "+", text: b[j++] });
	}
	return lines;
}
