// Express a request as a CLI command, a curl command and a policy rule. None of them contains a token or a secret.
//
// A request is what `api.send` takes, plus: `secrets`, the names of the body's secret fields; `cli`, the arguments of
// a more specific command than read, write, list or delete; `data`, the fields for that command, if they differ from
// the body; `capabilities`, if the method does not imply them; `sudo`; `cliRules`, the further policy rules that
// `cli` needs; `snippet`, code that replaces the commands; and a `warning` about that code.
// The last word of `cli` is never taken for a flag, unless `operands` lists the positional arguments separately.

import { formatURL } from "./api.js";

export const VERBS = { GET: "read", LIST: "list", POST: "write", DELETE: "delete" };
export const OPERATIONS = { ...VERBS, POST: "update" };

/** Quote a word for a POSIX shell. A terminal acts on pasted control characters even within quotes. */
export const quoteShell = (word) =>
	/^[\w@%+=:,./-]+$/.test(word)
		? word
		: `'${word.replaceAll("'", "'\\''").replace(/[\0-\x08\v-\x1f\x7f]/g, "\uFFFD")}'`;

/** Format JSON that is also a literal in YAML, Python, Go and HCL, and has nothing that a terminal or editor acts on. */
export const quoteJSON = (/** @type {unknown} */ value) =>
	JSON.stringify(value)
		.replace(/\\./g, (sequence) => ({ "\\b": "\\u0008", "\\f": "\\u000c" })[sequence] ?? sequence)
		.replace(
			/[\x7f-\x9f\u2028-\u202e\u2066-\u2069\ufeff\ufffe\uffff]/g,
			(character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
		);

const isFilled = ([, value]) => value != null && value !== "";
const formatDocument = (value) => `<<'EOF'\n${JSON.stringify(value, null, 2)}\nEOF`;

function mask(fields, secrets = []) {
	return Object.fromEntries(
		Object.entries(fields).map(([name, value]) => [name, secrets.includes(name) ? `<${name}>` : value]),
	);
}

// Return null if `name=value` cannot express the field. The CLI reads `@file` and `-` instead of passing them on.
function formatArgument(name, value) {
	const isWordList = Array.isArray(value) && value.every((item) => typeof item === "string" && !item.includes(","));
	const text = isWordList ? value.join(",") : String(value);
	const isPlain =
		(isWordList || typeof value !== "object") && !/^(@|-$|\\)|[\0-\x1f]/.test(text) && /^[^-@=][^=]*$/.test(name);
	return isPlain ? quoteShell(`${name}=${text}`) : null;
}

export function formatCLI(request, namespace) {
	const { method, path, query = {}, secrets = [] } = request;
	const fields =
		request.data ?? (method === "GET" ? Object.fromEntries(Object.entries(query).filter(isFilled)) : request.body);
	const entries = Object.entries((request.cli && !request.data ? null : fields) ?? {});
	const words = request.cli ?? [VERBS[method], ...(method === "POST" && !entries.length ? ["-force"] : []), path];
	const command = request.operands ? words : words.slice(0, -1);
	const operands = request.operands ?? words.slice(-1);
	// An operand can come from a link. As a flag, such as -address, it would send the token to another server.
	const safe = [...command, ...(operands.some((word) => word.startsWith("-")) ? ["--"] : []), ...operands];
	const start = [
		...(namespace ? [`VAULT_NAMESPACE=${quoteShell(namespace)}`] : []),
		"strongroom",
		...safe.map(quoteShell),
	];
	const hidden = entries.filter(([name]) => secrets.includes(name));
	const rest = entries.map(([name, value]) =>
		secrets.includes(name) ? formatArgument(name, "") && quoteShell(`${name}=-`) : formatArgument(name, value),
	);
	// Standard input can supply only one value.
	if (hidden.length > 1 || rest.includes(null)) return `${start.join(" ")} - ${formatDocument(mask(fields, secrets))}`;
	return [start.join(" "), ...rest].join(rest.length > 3 ? " \\\n  " : " ");
}

export function formatCurl(request, origin, namespace) {
	const { method, body, secrets } = request;
	const lines = ['curl --header "X-Vault-Token: $VAULT_TOKEN"'];
	if (namespace) lines.push(`--header ${quoteShell(`X-Vault-Namespace: ${namespace}`)}`);
	if (request.wrapTTL) lines.push(`--header ${quoteShell(`X-Vault-Wrap-TTL: ${request.wrapTTL}`)}`);
	if (method !== "GET" && method !== "LIST") lines.push(`--request ${method}`);
	lines.push(quoteShell(origin + formatURL(request)));
	if (body && Object.keys(body).length) {
		const isNested = request.data && request.data === body.data;
		lines.push(
			`--data-binary @- ${formatDocument(isNested ? { ...body, data: mask(body.data, secrets) } : mask(body, secrets))}`,
		);
	}
	return lines.join(" \\\n  ");
}

/** Format a rule. Wildcards and templates in `path` keep their meaning. */
export const formatRule = (/** @type {string} */ path, /** @type {string[]} */ capabilities) =>
	`path ${JSON.stringify(path)} {\n  capabilities = [${capabilities.map((name) => `"${name}"`).join(", ")}]\n}`;

// A policy cannot escape a wildcard or a template. `is_literal_pattern` is the same test on the server.
const NOT_LITERAL = /\*$|^\+(\/|$)|\/\+|\+\*|\{\{|\}\}|\$\{/;

/** Return a rule for exactly this request, or null if a rule with its path would also match other paths. */
export function formatPolicy({ method, path, capabilities = [OPERATIONS[method]], sudo = false, cliRules = [] }) {
	const target = method === "LIST" && !path.endsWith("/") ? `${path}/` : path;
	if (NOT_LITERAL.test(target)) return null;
	return [formatRule(target, [...capabilities, ...(sudo ? ["sudo"] : [])]), ...cliRules].join("\n");
}
