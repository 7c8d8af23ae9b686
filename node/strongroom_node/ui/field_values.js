// Convert between the JSON value of a declared field and the text of its form control.

import { parseJSON } from "./api.js";
import { isObject } from "./diff.js";
import { formatDuration, formatValue } from "./format.js";
import { rejectRepeatedKeys } from "./repeated_keys.js";

export const isEmpty = (value) =>
	value == null || value === "" || (typeof value === "object" && !Object.keys(value).length);

/** Return the text of a value, or for a checkbox its state. */
export function formatField(field, value) {
	if (field.type === "boolean") return Boolean(value ?? field.default);
	if (isEmpty(value)) return "";
	if (field.format === "seconds" && typeof value === "number") return value ? formatDuration(value) : "";
	if (Array.isArray(value) && field.type === "array") {
		const isText = value.every((item) => typeof item === "string");
		if (field.isCommaSeparated ? isText && !value.some((item) => /[,\n]/.test(item)) : isText && value.length === 1) {
			return value.join(", ");
		}
	}
	return formatValue(value);
}

/** Parse JSON that a person typed. Throws a SyntaxError, or an Error for a repeated key. */
export function parseStrictly(text) {
	let value;
	try {
		value = parseJSON(text, true);
	} catch {
		// The parser's own message quotes the text, which may be a secret.
		const hasComment = /^[ \t]*(\/[/*]|#)/m.test(text);
		throw new SyntaxError(`This is not valid JSON.${hasComment ? " JSON has no comments." : ""}`);
	}
	rejectRepeatedKeys(text);
	return value;
}

/** Parse a JSON object. Throws an Error that says what is wrong. */
export function parseObject(text) {
	const value = parseStrictly(text.replace(/^\uFEFF/, ""));
	if (!isObject(value)) throw new Error('This must be a JSON object, such as {"key": "value"}.');
	return value;
}

function parsePairs(text) {
	const pairs = text
		.split("\n")
		.filter((line) => line.trim())
		.map((line) => line.match(/^\s*([^=]+?)\s*=(.*)$/)?.slice(1));
	if (pairs.includes(undefined)) throw new Error("Write one key=value on each line, or a JSON object.");
	const repeated = pairs.find(([key], index) => pairs.findIndex(([other]) => other === key) !== index);
	if (repeated) throw new Error(`The key “${repeated[0]}” appears twice.`);
	return Object.fromEntries(pairs);
}

/** Throw if a document that is sent as text, such as an IAM policy, is JSON with a repeated key. */
export function checkDocument(text) {
	try {
		parseStrictly(text);
	} catch (error) {
		if (!(error instanceof SyntaxError)) throw error;
	}
}

/** Return the value of a control's text. The server validates it; this throws only if no JSON value results. */
export function parseField(field, text) {
	if (field.type === "boolean") return text;
	const trimmed = text.trim();
	if (field.syntax && field.syntax !== "hcl") checkDocument(trimmed); // in HCL's JSON form, blocks repeat
	if (field.type === "object") return trimmed.startsWith("{") ? parseObject(trimmed) : parsePairs(text);
	if (field.type === "array") {
		if (/^\[\s*["{\]]/.test(trimmed)) return parseStrictly(trimmed);
		return (field.isCommaSeparated ? trimmed.split(/[,\n]/) : [trimmed]).map((item) => item.trim()).filter(Boolean);
	}
	if (field.type === "integer" || field.type === "number") {
		return trimmed === "" ? (field.default ?? 0) : /^-?\d{1,15}$/.test(trimmed) ? Number(trimmed) : trimmed;
	}
	return field.type === undefined && /^[[{]/.test(trimmed) ? parseStrictly(trimmed) : text;
}

export const encodeBase64 = (text) =>
	btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));

/** Decode base64 to text, or return null if it is not printable UTF-8. */
export function decodeBase64(encoded) {
	try {
		const text = new TextDecoder("utf-8", { fatal: true }).decode(
			Uint8Array.from(atob(encoded), (c) => c.charCodeAt(0)),
		);
		return /[\0-\x08\x0e-\x1f]/.test(text) ? null : text;
	} catch {
		return null;
	}
}

/**
 * Return the field that an error message names first, so that the error can appear beside it. Of fields that must be
 * set together, return the one that `isBlank`.
 */
export function findNamedField(fields, message, isBlank = (_field) => false) {
	const words = message.toLowerCase();
	const quoted = fields.find(({ name }) => words.includes(`field "${name}"`));
	const positions = fields.map(({ name }) => words.search(new RegExp(`\\b${name.replace(/[\W_]/g, "[-_ ]")}\\b`)));
	const blank =
		/\b(both|together)\b/.test(words) && fields.find((field, index) => positions[index] >= 0 && isBlank(field));
	return (
		quoted ??
		(blank || undefined) ??
		fields[positions.indexOf(Math.min(...positions.filter((position) => position >= 0)))]
	);
}
