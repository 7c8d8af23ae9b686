// The file formats of a secret.

import { isObject } from "../../../diff.js";
import { parseObject } from "../../../field_values.js";
import { formatDotenv, isAssignment, parseDotenv } from "./dotenv.js";
import { isManifest, parseManifest } from "./kubernetes.js";
import { formatYAML, parseYAML } from "./yaml.js";

export const FORMATS = [
	{ title: ".env", extension: "env", format: formatDotenv },
	{ title: "JSON", extension: "json", format: (data) => `${JSON.stringify(data, null, 2)}\n` },
	{ title: "YAML", extension: "yaml", format: formatYAML },
];

function parseJSONFile(text) {
	const data = parseObject(text);
	if (!("request_id" in data && "lease_duration" in data && isObject(data.data))) return { data, warnings: [] };
	const isVersioned = isObject(data.data.data) && isObject(data.data.metadata);
	return {
		data: isVersioned ? data.data.data : data.data,
		warnings: ["This is an API response. Only its data is used."],
	};
}

function parsePEM(text, name) {
	const key = /^[\w.-]+$/.test(name) ? name : "pem";
	return {
		data: { [key]: text },
		warnings: [`This is a PEM file. All of it becomes one value, with the key “${key}”.`],
	};
}

function parseByContent(text, name) {
	const lines = text.split(/\r\n?|\n/);
	const first = lines.find((line) => !/^\s*(#|$)/.test(line)) ?? "";
	// Tools such as `openssl pkcs12` write attributes above the first block.
	if (/^(-----BEGIN |Bag Attributes|Certificate:$)/.test(first) && /^-----BEGIN /m.test(text))
		return parsePEM(text, name);
	if (/^\s*\[[A-Za-z][\w .-]*\]\s*$/.test(first))
		throw new Error("INI and TOML sections are not supported. Use KEY=value lines, JSON or YAML.");
	if (/^\s*[[{]/.test(first)) return parseJSONFile(text);
	const isYAML = /\.ya?ml$/i.test(name) || (!isAssignment(first) && /^---|^[^=]*:(\s|$)/.test(first));
	try {
		return isYAML ? { data: parseYAML(lines), warnings: [] } : parseDotenv(lines);
	} catch (error) {
		// Throw the error in the terms of the intended format.
		if (/\.json[c5]?$/i.test(name) || /^\s*\/[/*].*([\r\n]|\*\/)[ \t]*\{/s.test(text)) parseObject(text);
		throw error;
	}
}

/**
 * Parse `.env`, JSON, YAML or PEM text. `name` is the name of its file, if any. Throws an Error without any value in it.
 * @param {string} text
 * @returns {{data: Record<string, unknown>, warnings: string[]}}
 */
export function parseSecret(text, name = "") {
	if (text.includes("\0")) throw new Error("This is not UTF-8 text. Save the file as UTF-8.");
	const parsed = parseByContent(text.replace(/^\uFEFF+/, ""), name);
	const result = isManifest(parsed.data) ? parseManifest(parsed.data) : { ...parsed, warnings: [] };
	if (!Object.keys(result.data).length) throw new Error("There are no keys in it.");
	return { data: result.data, warnings: [...parsed.warnings, ...result.warnings] };
}
