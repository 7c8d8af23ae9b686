// Find the rules in a policy's text, check them, and write new ones. This module does no I/O.

import { formatRule } from "../../copy_as.js";
import { tokenize } from "../../highlight.js";

/** @import { Problem } from "../../components/code_editor.js" */
/** @typedef {{path: string, line: number, capabilities: {name: string, line: number}[]}} Rule */

export const CAPABILITIES = ["create", "read", "update", "patch", "delete", "list", "sudo", "deny"];
export const KV_SECTIONS = ["data", "metadata", "delete", "undelete", "destroy", "subkeys"];
export const OVERRIDE_COMMENT = "# Overrides wider rules.\n";
const KV_ROOTS = [...KV_SECTIONS, "config"];

// Only the most specific rule applies, so each level names every section that can change a secret. Otherwise a folder
// would inherit the rest from a wider rule. Unlike deny, an empty list lets another policy grant the same path.
const READ = { data: ["read"], metadata: ["read", "list"], delete: [], undelete: [], destroy: [] };
const WRITE = { ...READ, data: ["create", "read", "update", "patch"] };
/**
 * The levels of access to key/value secrets: capabilities by section for version 2, and `plain` for version 1. `tools`
 * get `update` with version 2. They authorize each secret themselves, so they give no access to other secrets.
 */
export const KV_LEVELS = {
	Read: { sections: READ, plain: ["read", "list"] },
	"Read and write": { sections: WRITE, plain: ["create", "read", "update", "list"] },
	"Read, write and delete": {
		sections: { ...WRITE, data: [...WRITE.data, "delete"], delete: ["update"], undelete: ["update"] },
		tools: ["sys/move", "sys/undo"],
		plain: ["create", "read", "update", "delete", "list"],
	},
	Deny: { sections: Object.fromEntries(KV_SECTIONS.map((section) => [section, ["deny"]])), plain: ["deny"] },
};

export const isKV = (mount) => ["kv", "generic"].includes(mount?.type);
export const isVersioned = (mount) => isKV(mount) && mount.options?.version === "2";
export const isJSON = (text) => text.trimStart().startsWith("{");
export const findRuleMount = (path, mounts) => mounts.find((mount) => path.startsWith(mount.path));

/**
 * Return the `path` blocks of HCL text, which may be incomplete. Only the server decides whether the text is valid.
 * @param {string} text
 * @returns {Rule[]}
 */
export function scanRules(text) {
	const rules = [];
	let key = "";
	for (const [index, tokens] of tokenize(text, "hcl").entries()) {
		for (const token of tokens) {
			const value = token.kind === "string" ? token.text.match(/^"(.*)"$/)?.[1] : undefined;
			if (token.kind === "keyword") key = token.text;
			else if (!token.kind && /[\]{}]/.test(token.text)) key = "";
			else if (value === undefined) continue;
			else if (key === "path") rules.push({ path: value.replace(/^\//, ""), line: index + 1, capabilities: [] });
			else if (key === "capabilities") rules.at(-1)?.capabilities.push({ name: value, line: index + 1 });
		}
	}
	return rules;
}

/** Return whether a rule's path, relative to a version 2 mount, can match below one of the `roots`. */
function canMatch(relativePath, roots) {
	const [first, ...rest] = relativePath.split("/");
	if (!rest.length && first.endsWith("*")) return roots.some((root) => root.startsWith(first.slice(0, -1)));
	return first === "+" || roots.includes(first) || first.includes("{{");
}

function findMistake({ path, capabilities }, rules, mounts) {
	if (/\*./.test(path)) return "A * is a wildcard only at the end of a path. Use + to match one segment.";
	const mount = findRuleMount(path, mounts);
	if (!isVersioned(mount) || path === mount.path) return null;
	const name = path.slice(mount.path.length);
	if (!canMatch(name, KV_ROOTS))
		return `This rule matches nothing, because ${mount.path} is KV version 2. Values are at ${mount.path}data/${name}, and lists at ${mount.path}metadata/${name}.`;
	const coversLists = (rule) =>
		rule.path.startsWith(mount.path) && canMatch(rule.path.slice(mount.path.length), ["metadata"]);
	if (name.startsWith("data/") && capabilities.some((entry) => entry.name === "list") && !rules.some(coversLists))
		return `list has no effect below data/. Grant it on ${mount.path}metadata/${name.slice("data/".length)}.`;
	return null;
}

/**
 * Return warnings about rules that the server accepts, but that do not do what they seem to.
 * @param {string} text
 * @param {any[]} mounts
 * @returns {Problem[]}
 */
export function checkRules(text, mounts) {
	const rules = scanRules(text);
	return rules
		.map((rule) => ({ line: rule.line, tone: "warning", message: findMistake(rule, rules, mounts) }))
		.filter(({ message }) => message);
}

/**
 * Turn the server's error about a policy into problems. An error that names only a path gets the line of its rule.
 * @param {string} error
 * @param {string} text
 * @returns {Problem[]}
 */
export function locateErrors(error, text) {
	const lineCount = text.split("\n").length;
	const reasons = error.replace(/^.*?failed to parse policy: (\d+ errors? occurred:)?/s, "").trim();
	return reasons.split(/\n+/).map((reason) => {
		const [position, number] = reason.match(/(?:\bAt| on line) (\d+)(?::\d+:)?/) ?? [""];
		const path = reason.match(/^path "(.*?)": /)?.[1].replace(/^\//, "");
		const invalid = reason.match(/invalid capability "(.*)"/)?.[1];
		const rules = scanRules(text).filter((rule) => rule.path === path);
		const source = rules.flatMap((rule) => rule.capabilities).find(({ name }) => name === invalid) ?? rules[0];
		const message = reason.replace(position, "").trim();
		return { line: number ? Math.min(Number(number), lineCount) : source?.line, message };
	});
}

const formatBlock = (path, capabilities) => `${formatRule(path, capabilities)}\n`;

/**
 * Write the rules for a path as the CLI takes it. One that ends with a slash includes everything below it. A key/value
 * mount uses `level`, a key of KV_LEVELS, and any other path uses `capabilities`.
 * @param {{path: string, level: string, capabilities: string[]}} choice
 * @param {any[]} mounts
 */
export function buildRules({ path, level, capabilities }, mounts) {
	const pattern = path.endsWith("/") ? `${path}*` : path;
	const mount = findRuleMount(path, mounts);
	if (!isKV(mount)) return formatBlock(pattern, capabilities);
	const select = (names) => names.filter((name) => name !== "list" || pattern.endsWith("*"));
	const { sections, plain, tools = [] } = KV_LEVELS[level];
	if (!isVersioned(mount)) return formatBlock(pattern, select(plain));
	const blocks = Object.entries(sections).map(([section, names]) => {
		const block = formatBlock(`${mount.path}${section}/${pattern.slice(mount.path.length)}`, select(names));
		return names.length ? block : OVERRIDE_COMMENT + block;
	});
	return [...blocks, ...tools.map((tool) => formatBlock(tool, ["update"]))].join("\n");
}
