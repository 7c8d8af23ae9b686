// Read and write a subset of YAML: mappings, lists of scalars, scalars on one line, `|` blocks, and JSON as flow style.
// Everything else is rejected with its line. A plain scalar is text unless it is a JSON number, true, false or null.

import { parseJSON } from "../../../api.js";
import { quoteJSON } from "../../../copy_as.js";
import { parseStrictly } from "../../../field_values.js";

/** @typedef {{lines: string[], index: number}} Reader */

const ENTRY = /^("(?:[^"\\]|\\.)*"|'(?:[^']|'')*'|(?![-?]\s)[^\s"'#&*!|>[{%@`](?:(?!\s#).)*?)\s*:(?:\s+(.*))?$/s;
const QUOTED = /^("(?:[^"\\]|\\.)*"|'(?:[^']|'')*')\s*(?:#.*)?$/s;
const JSON_SCALAR = /^(true|false|null|-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?)$/;
const LIST_ITEM = /^ *-(\s|$)/;
const PLAIN_KEY = /^(?!(y|n|yes|no|on|off|true|false|null)$)[a-z_][\w.-]*$/i;
const DEPTH_MAX = 128; // the server's limit for a secret

const isBlank = (line) => /^\s*(#|$)/.test(line);
const measureIndent = (line) => line.match(/^ */)[0].length;
const buildError = (reader, problem) => new Error(`Line ${reader.index + 1}: ${problem}`);
const buildUnsupported = (reader, what) =>
	buildError(reader, `this YAML import does not support ${what}. Quote the value, or convert the file to JSON.`);

// Move to the next line with content, and return its indentation, or -1 at the end.
function skipBlankLines(reader) {
	while (reader.index < reader.lines.length && isBlank(reader.lines[reader.index])) reader.index++;
	const line = reader.lines[reader.index];
	if (/^ *\t/.test(line)) throw buildError(reader, "YAML is indented with spaces, not with tabs.");
	return line === undefined ? -1 : measureIndent(line);
}

function parseFlow(reader, text, what) {
	try {
		return parseStrictly(text.replaceAll("\t", text[0] === '"' ? "\\t" : " "));
	} catch (error) {
		throw error instanceof SyntaxError ? buildUnsupported(reader, what) : buildError(reader, error.message);
	}
}

function parseScalar(reader, text) {
	const quoted = text.match(QUOTED)?.[1];
	if (quoted?.startsWith("'")) return quoted.slice(1, -1).replaceAll("''", "'");
	if (quoted) return parseFlow(reader, quoted, "escapes other than those of JSON");
	if (/^["']/.test(text)) throw buildError(reader, "the closing quote must end the line. For several lines, use |.");
	if (/^[[{]/.test(text)) return parseFlow(reader, text, "flow style other than JSON");
	if (/^[&*!>|]/.test(text)) throw buildUnsupported(reader, "anchors, aliases, tags or folded blocks");
	const plain = text.replace(/(^|\s)#.*/s, "").trim();
	if (/:(\s|$)|^-(\s|$)/.test(plain)) throw buildUnsupported(reader, "a mapping or list that starts within a line");
	if (plain === "" || plain === "~") return null;
	return JSON_SCALAR.test(plain) ? parseJSON(plain, true) : plain;
}

function parseBlock(reader, parentIndent, chomping) {
	const lines = [];
	let indent;
	// The last element is empty if the file ends with a line break, and is not a line then.
	for (; reader.index < reader.lines.length - Number(reader.lines.at(-1) === ""); reader.index++) {
		const line = reader.lines[reader.index];
		if (line.trim()) {
			indent ??= Math.max(measureIndent(line), parentIndent + 1);
			if (measureIndent(line) < indent) break;
		}
		lines.push(`${line.slice(indent ?? line.length)}\n`);
	}
	if (chomping === "+") return lines.join("");
	while (lines.at(-1) === "\n") lines.pop();
	return lines.join("").slice(0, chomping === "-" ? -1 : undefined);
}

function parseList(reader, indent) {
	const items = [];
	for (; skipBlankLines(reader) === indent && LIST_ITEM.test(reader.lines[reader.index]); reader.index++)
		items.push(parseScalar(reader, reader.lines[reader.index].slice(indent + 1).trim()));
	return items;
}

function parseValue(reader, text, indent, depth) {
	const block = text.match(/^\|([-+]?)\s*(#.*)?$/);
	const scalar = block ? null : parseScalar(reader, text);
	reader.index++;
	if (block) return parseBlock(reader, indent, block[1]);
	if (!isBlank(text)) return scalar;
	const next = skipBlankLines(reader);
	if (next >= indent && LIST_ITEM.test(reader.lines[reader.index])) return parseList(reader, next);
	return next > indent ? parseMapping(reader, next, depth + 1) : null;
}

function parseMapping(reader, indent, depth) {
	if (depth > DEPTH_MAX) throw buildError(reader, `a secret has at most ${DEPTH_MAX} levels.`);
	const values = new Map();
	while (skipBlankLines(reader) >= indent) {
		const line = reader.lines[reader.index];
		if (/^(---|\.\.\.)(\s|$)/.test(line)) throw buildError(reader, "a file may have only one YAML document.");
		const [, name, text = ""] = line.slice(indent).trimEnd().match(ENTRY) ?? [];
		if (!name) throw buildError(reader, "expected “key: value” at the indentation of the key above.");
		const key = /^["']/.test(name) ? parseScalar(reader, name) : name;
		if (values.has(key)) throw buildError(reader, `the key “${key}” appears twice.`);
		values.set(key, parseValue(reader, text, indent, depth));
	}
	return Object.fromEntries(values);
}

/**
 * Parse the lines of a YAML mapping. Throws an Error that names the line.
 * @param {string[]} lines
 * @returns {Record<string, unknown>}
 */
export function parseYAML(lines) {
	const end = lines.findLastIndex((line) => !isBlank(line));
	const reader = { lines: lines[end]?.trimEnd() === "..." ? lines.slice(0, end) : lines, index: 0 };
	skipBlankLines(reader);
	if (/^---\s*(#.*)?$/.test(lines[reader.index])) reader.index++;
	const data = parseMapping(reader, Math.max(skipBlankLines(reader), 0), 1);
	if (skipBlankLines(reader) >= 0) throw buildError(reader, "this key is indented less than the first one.");
	return data;
}

/**
 * Format YAML in which every value is JSON, so that no text can become a number, a tag or another key.
 * @param {Record<string, unknown>} data
 */
export const formatYAML = (data) =>
	Object.entries(data)
		.map(([key, value]) => `${PLAIN_KEY.test(key) ? key : quoteJSON(key)}: ${quoteJSON(value)}\n`)
		.join("");
