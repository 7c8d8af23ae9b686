// Quote a user's text for the files and commands that a guide generates, so that it stays text.

import { quoteJSON } from "../../copy_as.js";

export { quoteShell } from "../../copy_as.js";

/** Quote an HCL string. Its escapes are those of JSON, but it also interpolates, and Terraform has `%{` directives. */
export const quoteHCL = (/** @type {string} */ text) =>
	quoteJSON(text)
		.replaceAll("${", () => "\\u0024{")
		.replaceAll("%{", "\\u0025{");

// Unquoted, YAML 1.1 reads these words as booleans or null, and text that starts with a digit as a number or date.
const YAML_KEYWORD = /^(y|n|yes|no|on|off|true|false|null)$/i;

/** Quote a YAML scalar, unless it is a plain name or URL. */
export const quoteYAML = (/** @type {string} */ text) =>
	/^[A-Za-z]([\w./:-]*[\w/])?$/.test(text) && !YAML_KEYWORD.test(text) ? text : quoteJSON(text);

/** Indent every line but the first, for text that is inserted into an indented block. */
export const indent = (/** @type {string} */ text, /** @type {number} */ columns) =>
	text.trimEnd().replaceAll("\n", `\n${" ".repeat(columns)}`);
