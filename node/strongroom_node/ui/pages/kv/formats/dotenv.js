// Read and write `.env` files. Variables are never expanded, and errors name a line but never a value.
// `cli/secret_files/dotenv.py` does the same, and both pass `tests/vectors/secret_files.json`.

const ASSIGNMENT = /^\s*(?:export\s+)?([\p{L}\p{N}_][\p{L}\p{N}_.-]*)\s*=(.*)$/su;
const QUOTED = { '"': /^"((?:[^"\\]|\\.)*)"(.*)/s, "'": /^'([^']*)'(.*)/s, "`": /^`([^`]*)`(.*)/s };
const ESCAPES = { n: "\n", r: "\r", t: "\t" };
const VARIABLE_NAME = /^[A-Za-z_]\w*$/;
// A shell evaluates these as prompts or as arithmetic, which runs the commands in them in spite of any quoting.
const EVALUATED_NAME =
	/^(PS[0-4]|PROMPT_COMMAND|BASH_ENV|BASHPID|MAILPATH|MAILCHECK|S?RANDOM|SECONDS|LINENO|OPTIND|HISTCMD|RPROMPT2?|RPS[12]|PROMPT[2-4]|SPROMPT|HISTSIZE|SAVEHIST)$/;
// A shell expands these too, but applications use them. They are harmless without $ and backticks.
const EXPANDED_NAMES = ["ENV", "PROMPT"];
const NEEDS_DOUBLE_QUOTES = /'|\\\\|\\$/;
// `docker run --env-file` ignores quotes, and would take such a line for another variable. PEM's padding is exempt.
const INNER_ASSIGNMENT = /\n[^\S\n]*[A-Za-z_]\w*=(?!=?\n-----END )/;

/** Return whether a line assigns a variable. */
export const isAssignment = (/** @type {string} */ line) => ASSIGNMENT.test(line);

// Return the value that starts with `first`, the rest of line `index`, and the number of further lines that it spans.
function parseValue(first, lines, index) {
	const start = first.trimStart();
	const pattern = QUOTED[start[0]];
	if (!pattern) return { value: first.replace(/\s#.*/s, "").trim(), span: 0 };
	const match = start.match(pattern) ?? [start, ...lines.slice(index + 1)].join("\n").match(pattern);
	if (!match) throw new Error(`Line ${index + 1}: the quote is never closed.`);
	const [, body, rest] = match;
	if (!/^[^\S\n]*(#|\n|$)/.test(rest))
		throw new Error(`Line ${index + 1}: text follows the closing quote. Within double quotes, write a quote as \\".`);
	const value = start[0] === '"' ? body.replace(/\\([nrt"\\$`])/g, (_, code) => ESCAPES[code] ?? code) : body;
	return { value, span: body.split("\n").length - 1 };
}

/**
 * Parse the lines of a `.env` file. Throws an Error that names the line.
 * @param {string[]} lines
 * @returns {{data: Record<string, string>, warnings: string[]}}
 */
export function parseDotenv(lines) {
	const values = new Map();
	const warnings = [];
	for (let index = 0; index < lines.length; index++) {
		if (/^\s*(#|$)/.test(lines[index])) continue;
		const [, key, first] = lines[index].match(ASSIGNMENT) ?? [];
		if (!key) throw new Error(`Line ${index + 1} is not KEY=value. A value with several lines needs quotes.`);
		const { value, span } = parseValue(first, lines, index);
		const warn = (text) => warnings.push(`Line ${index + 1}: ${text}`);
		if (values.has(key)) warn(`${key} appears again, and this value replaces the earlier one.`);
		if (/^\s*[“”‘’„]/.test(first)) warn(`the typographic quotes are part of the value of ${key}.`);
		if (/^(?!\s*')(.*[^\\])?\$\{\w/.test(first)) warn(`the variable in ${key} is not expanded.`);
		if (/^\s*"[A-Za-z]:\\(?!\\)/.test(first) && /[\n\r\t]/.test(value))
			warn(`\\n, \\r or \\t in ${key} became a control character. Put a Windows path in single quotes.`);
		values.set(key, value);
		index += span;
	}
	return { data: Object.fromEntries(values), warnings };
}

/** Return the text that a `.env` file has for a JSON value. */
export const formatVariable = (/** @type {unknown} */ value) =>
	typeof value === "string" ? value : JSON.stringify(value);

/** Return whether some quoting makes a shell, python-dotenv and this module all read `text` unchanged. */
export const isPortable = (/** @type {string} */ text) =>
	!/\r|\$\{/.test(text) && !(NEEDS_DOUBLE_QUOTES.test(text) && /[$`]/.test(text)) && !INNER_ASSIGNMENT.test(text);

// A shell that sources the file must expand nothing. A value that is not portable stays on one line.
function quoteValue(text) {
	if (/^[\w@%+=:,./-]*$/.test(text) && !/(^|:)=/.test(text)) return text; // zsh expands =ls to a path
	const escapesLines = /[\n\r]/.test(text) && !isPortable(text);
	if (!NEEDS_DOUBLE_QUOTES.test(text) && !escapesLines) return `'${text}'`;
	const escaped = text.replace(/["\\$`]/g, "\\$&");
	return `"${escapesLines ? escaped.replaceAll("\n", "\\n").replaceAll("\r", "\\r") : escaped}"`;
}

/**
 * Format a `.env` file. Throws if it cannot express a key or a value.
 * @param {Record<string, unknown>} data
 */
export function formatDotenv(data) {
	const lines = Object.entries(data).map(([key, value]) => {
		const text = formatVariable(value);
		// A shell would run such a line as a command.
		if (!VARIABLE_NAME.test(key)) throw new Error(`The key “${key}” is not a valid name for an environment variable.`);
		if (EVALUATED_NAME.test(key) || (EXPANDED_NAMES.includes(key) && /[$`]/.test(text)))
			throw new Error(`A shell would evaluate the value of ${key}.`);
		if (text.includes("\0")) throw new Error(`The value of ${key} has a NUL character, which no variable can hold.`);
		return `${key}=${quoteValue(text)}\n`;
	});
	return lines.join("");
}
