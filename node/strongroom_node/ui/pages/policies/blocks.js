// Change a policy's text one `path` block at a time, and keep the rest as it was written. This module does no I/O.

import { mergeObjects } from "../../merge.js";
import { buildRules, findRuleMount, isJSON, isKV, OVERRIDE_COMMENT, scanRules } from "./rules.js";

// Matched only to be skipped, because they can contain braces and keywords.
const COMMENT_OR_STRING = String.raw`(?:#|//).*|/\*[\s\S]*?\*/|"(?:[^"\\\n]|\\.)*"`;
const BRACE = new RegExp(String.raw`${COMMENT_OR_STRING}|(?<open>\{)|(?<close>\}[ \t]*(?:(?:#|//).*)?)`, "g");
// `policy` is the old way to grant capabilities, and adds to them.
const GRANT = new RegExp(
	String.raw`(?<grant>(?<![\w"])"?(?:capabilities"?\s*=\s*\[(?:${COMMENT_OR_STRING}|[^\]"#/])*\]|policy"?\s*=\s*"\w*"))|${COMMENT_OR_STRING}`,
	"g",
);
const OTHER_TEXT = "the text outside the rules";

/** Split a text into `{path, text}` that add up to it. A block has the comments above it. Other text has no `path`. */
function splitBlocks(text) {
	const ends = [];
	let depth = 0;
	for (const { 0: token, index, groups } of text.matchAll(BRACE)) {
		if (groups.open) depth++;
		if (groups.close && --depth === 0) ends.push(index + token.length);
	}
	return [...ends, text.length]
		.map((end, index) => text.slice(ends[index - 1] ?? 0, end))
		.map((block) => ({ path: scanRules(block)[0]?.path, text: block }));
}

/** Return a block with the capabilities of `replacement`. Its conditions and constraints stay. */
function replaceCapabilities(block, replacement) {
	const { grant } = [...replacement.matchAll(GRANT)].find(({ groups }) => groups.grant).groups;
	let count = 0;
	const replaced = block.replace(GRANT, (token, old) => (old ? (count++ ? "" : grant) : token));
	const result = count
		? replaced
		: block.replace(BRACE, (token, open) => (open && !count++ ? `{\n  ${grant}\n` : token));
	return replacement.includes(OVERRIDE_COMMENT) ? result : result.replace(OVERRIDE_COMMENT, "");
}

/**
 * Add the rules for a choice of `buildRules` to a text. Blocks with the same path add up, so an existing one gets the new
 * capabilities instead.
 * @param {string} text
 * @param {{path: string, level: string, capabilities: string[]}} choice
 * @param {any[]} mounts
 */
export function applyRules(text, choice, mounts) {
	const mount = findRuleMount(choice.path, mounts);
	const blocks = splitBlocks(text);
	const added = [];
	for (const rule of splitBlocks(buildRules(choice, mounts)).filter(({ path }) => path !== undefined)) {
		const existing = blocks.filter(({ path }) => path === rule.path);
		const isTool = isKV(mount) && !rule.path.startsWith(mount.path); // all folders share its rule, which may deny
		if (!existing.length) added.push(rule.text.trim());
		for (const block of isTool ? [] : existing) block.text = replaceCapabilities(block.text, rule.text);
	}
	const kept = blocks.map((block) => block.text).join("");
	return `${[kept.trimEnd(), ...added].filter(Boolean).join("\n\n")}\n`;
}

/** Return the text of each path's blocks, by the name that a conflict has. */
function groupByPath(text) {
	const blocks = splitBlocks(text).filter((block) => block.text.trim());
	const groups = Map.groupBy(blocks, ({ path }) => (path === undefined ? OTHER_TEXT : `path "${path}"`));
	return Object.fromEntries([...groups].map(([key, own]) => [key, own.map((block) => block.text.trim()).join("\n\n")]));
}

/**
 * Apply the changes from the text `base` to `edited` to the text `current`. `conflicts` names the rules that both sides
 * changed differently; `merged` has the user's version of them.
 * @type {(base: string, edited: string, current: string) => {merged: string, conflicts: string[]}}
 */
export function mergePolicy(base, edited, current) {
	if (current === base || current === edited) return { merged: edited, conflicts: [] };
	if (edited === base) return { merged: current, conflicts: [] };
	if ([base, edited, current].some(isJSON)) return { merged: edited, conflicts: ["the JSON document"] };
	const { merged, conflicts } = mergeObjects(groupByPath(base), groupByPath(edited), groupByPath(current));
	const separator = /\}\n\n/.test(current) ? "\n\n" : "\n"; // keeps blank lines out of the diff
	return { merged: `${Object.values(merged).join(separator)}\n`, conflicts };
}
