// Read and write `.env` files. Variables are never expanded, and errors name a line but never a value.
// `cli/secret_files/dotenv.py` does the same, and both pass `tests/vectors/secret_files.json`.

// .NET separates sections with colons. A key cannot end with one, because `key: =value` is YAML.
const ASSIGNMENT = /^\s*(?:export\s+)?([\p{L}\p{N}_][\p{L}\p{N}_.:-]*)(?<!:)\s*=(.*)$/su;
const QUOTED = { '"': /^"((?:[^"\\]|\\.)*)"(.*)/s, "'": /^'([^']*)'(.*)/s, "`": /^`([^`]*)`(.*)/s };
const ESCAPED_SINGLE_QUOTED = /^'((?:[^'\\]|\\.)*)'[^\S\n]*(#|\n|$)/s;
const QUOTE_ADVICE = {
	'"': 'Within double quotes, write a quote as \\".',
	"'": "Put a value that contains ' in double quotes.",
	"`": "Put a value that contains ` in single quotes.",
};
const SUBSTITUTION = /`|\$[\w{([@*#?$!-]/;
const UNQUOTED_SUBSTITUTION = /(^|:)~[\w+-]*(\/|:|$)|\$['"]|[<>]\(|\\([ $`'"#\\]|$)/;
const TYPOGRAPHIC_QUOTING = /^[\u2018-\u201e].*[\u2018-\u201e"'](\s+#.*)?$/s;
const WORDS = /^([A-Z\d_-]+|[a-z\d_-]+|.*__.*|[A-Z]{0,4}[a-z]{2,}\d*([_-]*[A-Z]{1,4}[a-z]{2,}\d*)*(Id|[A-Z]{2,4})?)$/;
const WRAPPED_LINE_CHARS_MIN = 60; // encoders wrap base64 after 60, 64 or 76 characters
const RANDOM_NAME_CHARS_MIN = 22; // 128 bits in base64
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

/** Return whether a shell evaluates the value of this variable, however it is quoted. */
export const isEvaluatedName = (/** @type {string} */ name) => EVALUATED_NAME.test(name);

/** Return whether a line assigns a variable. */
export const isAssignment = (/** @type {string} */ line) => ASSIGNMENT.test(line);

// Return the value that starts with `first`, the rest of line `index`, and the number of further lines that it spans.
function parseValue(first, lines, index) {
	const start = first.trimStart();
	const pattern = QUOTED[start[0]];
	if (!pattern) return { value: first.replace(/\s#.*/s, "").trim(), span: 0 };
	const matchLines = (quoted) => start.match(quoted) ?? [start, ...lines.slice(index + 1)].join("\n").match(quoted);
	const match = matchLines(pattern);
	if (!match) throw new Error(`Line ${index + 1}: the quote is never closed.`);
	const [, body, rest] = match;
	if (!/^[^\S\n]*(#|\n|$)/.test(rest)) {
		// python-dotenv writes \' within single quotes. A shell's reading comes first, for values such as 'C:\'.
		const escaped = matchLines(ESCAPED_SINGLE_QUOTED)?.[1];
		if (escaped) return { value: escaped.replace(/\\(['\\])/g, "$1"), span: escaped.split("\n").length - 1 };
		throw new Error(`Line ${index + 1}: text follows the closing quote. ${QUOTE_ADVICE[start[0]]}`);
	}
	const value = start[0] === '"' ? body.replace(/\\([nrt"\\$`])/g, (_, code) => ESCAPES[code] ?? code) : body;
	return { value, span: body.split("\n").length - 1 };
}

function describeKeyProblem(key) {
	const character = key.match(/[^\p{L}\p{N}_.:-]/u)?.[0];
	if (!character) return /^[.:-]/.test(key) ? `start with "${key[0]}"` : 'end with ":"';
	if (character === " ") return "contain a space";
	if (character === '"') return "contain a quote";
	const code = character.codePointAt(0).toString(16).toUpperCase().padStart(4, "0");
	return /[!-~]/.test(character) ? `contain "${character}"` : `contain U+${code}`;
}

// Explain why a line is no assignment. It may be part of a value, so at most one character is quoted.
function adviseOnLine(line) {
	if (/^\s*(\/[/*]|;)/.test(line)) return "A comment starts with #.";
	const [start] = line.split("=", 1);
	const key = start.replace(/^\s*(export\s+)?/, "").trimEnd();
	if (start === line || !key) return "A value with several lines needs quotes.";
	return `A key cannot ${describeKeyProblem(key)}: use JSON for such a key. If the line continues a value, put that value in quotes.`;
}

// Reject the padded end of a base64 or base32 value, which would become a key's name.
function rejectContinuation(line, previousSource, lineNumber) {
	const [, name, padding] = line.match(/^(?:[\w.:-]*:)?([\w-]+)(=+)$/) ?? [];
	if (!name) return;
	const tail = previousSource.slice(-WRAPPED_LINE_CHARS_MIN);
	const isWrapped = tail.length === WRAPPED_LINE_CHARS_MIN && /^(?![\da-fA-F]+$)[\w+/-]+$/.test(tail);
	const isEncoded = (name + padding).length % 4 === 0 && /[AEIMQUYcgkosw048]$/.test(name); // zero bits before padding
	const isAlphanumeric = !/[_-]/.test(name);
	const isLong = name.length >= RANDOM_NAME_CHARS_MIN && isAlphanumeric;
	const isName = WORDS.test(name) && !(isWrapped && isAlphanumeric); // a short last line can look like a word
	if ((isWrapped || isLong) && ((isEncoded && !isName) || padding.length > 1))
		throw new Error(
			`Line ${lineNumber} looks like the rest of a value. A value with several lines needs quotes. For an empty value, write KEY="".`,
		);
}

// Return whether a shell would replace a part of a value, whose text with quotes and comment is `source`.
function hasSubstitution(source, value) {
	if (/^['`]/.test(source)) return source[0] === "`";
	const quoted = source.match(QUOTED['"']);
	if (quoted) return SUBSTITUTION.test(quoted[1].replace(/\\./g, " "));
	return SUBSTITUTION.test(value) || UNQUOTED_SUBSTITUTION.test(value);
}

/**
 * Parse the lines of a `.env` file. Throws an Error that names the line.
 * @param {string[]} lines
 * @returns {{data: Record<string, string>, warnings: string[]}}
 */
export function parseDotenv(lines) {
	const values = new Map();
	const warnings = [];
	let previousSource = "";
	for (let index = 0; index < lines.length; index++) {
		if (/^\s*(#|$)/.test(lines[index])) {
			previousSource = "";
			continue;
		}
		const [, key, first] = lines[index].match(ASSIGNMENT) ?? [];
		if (!key) throw new Error(`Line ${index + 1} is not KEY=value. ${adviseOnLine(lines[index])}`);
		const { value, span } = parseValue(first, lines, index);
		const line = `Line ${index + 1}`;
		rejectContinuation(lines[index].trim(), previousSource, index + 1);
		previousSource = [first, ...lines.slice(index + 1, index + 1 + span)].join("\n").trim();
		if ((values.get(key) ?? value) !== value)
			throw new Error(`${line}: ${key} appears twice, with different values. Remove one.`);
		if (TYPOGRAPHIC_QUOTING.test(previousSource))
			throw new Error(`${line}: the typographic quotes would be part of the value of ${key}. Use straight quotes.`);
		if (/^\s*"[A-Za-z]:\\(?!\\)/.test(first) && /[\n\r\t]/.test(value))
			throw new Error(
				`${line}: \\n, \\r or \\t in ${key} would become a control character. Put a Windows path in single quotes.`,
			);
		if (hasSubstitution(previousSource, value))
			warnings.push(
				`${line}: a variable, command or escape in ${key} is not expanded. If it is literal text, use single quotes.`,
			);
		values.set(key, value);
		index += span;
	}
	return { data: Object.fromEntries(values), warnings };
}

/** Return the text that a `.env` file has for a JSON value. */
export const formatVariable = (/** @type {unknown} */ value) =>
	typeof value === "string" ? value : value === null ? "" : JSON.stringify(value);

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
		if (isEvaluatedName(key) || (EXPANDED_NAMES.includes(key) && /[$`]/.test(text)))
			throw new Error(`A shell would evaluate the value of ${key}.`);
		if (text.includes("\0")) throw new Error(`The value of ${key} has a NUL character, which no variable can hold.`);
		return `${key}=${quoteValue(text)}\n`;
	});
	return lines.join("");
}
