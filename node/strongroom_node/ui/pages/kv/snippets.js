// "Use this secret": how an application reads it. Names become string literals of each language, and no value appears.

import { formatCLI, quoteJSON } from "../../copy_as.js";
import { encodePath } from "../../router.js";
import { quoteHCL } from "../connect/quoting.js";
import { formatVariable, isEvaluatedName } from "./formats/dotenv.js";
import { isReserved } from "./formats/reserved_names.js";
import { buildRead } from "./store.js";

const IDENTIFIER = /^[A-Za-z_]\w*$/;
/** Bash rejects or ignores an assignment to these. */
const READ_ONLY_VARIABLE = /^(_|E?UID|PPID|GROUPS|FUNCNAME|DIRSTACK|PIPESTATUS|EPOCHSECONDS|EPOCHREALTIME)$/;
/** Kubernetes allows 63 characters after the slash of an annotation, and `agent-inject-template-` takes 22. */
const IDENTIFIER_CHARS_MAX = 41;
/** A Go template that prints one word for a shell. The text of a value is the same as with `strongroom run`. */
const QUOTE_TEMPLATE = String.raw`{{- define "quote" }}
  {{- $text := toUnescapedJSON . }}
  {{- if eq $text "null" }}{{ $text = "" }}{{ end }}
  {{- if sprig_kindIs "string" . }}{{ $text = print . }}{{ end -}}
  '{{ replaceAll "'" "'\\''" $text }}'
{{- end }}`;

const formatIdentifier = (secret, separator) =>
	secret.name
		.split("/")
		.at(-1)
		.toLowerCase()
		.replace(/[^a-z0-9]+/g, separator)
		.replace(/^[^a-z]+/, "")
		.slice(0, IDENTIFIER_CHARS_MAX)
		.replace(/[^a-z0-9]+$/, "") || "secret";

const fitsVariable = (name, value) =>
	IDENTIFIER.test(name) && !isReserved(name) && !formatVariable(value).includes("\0");

const describeOmitted = (keys) =>
	keys.length > 0 &&
	`This omits ${keys.map(quoteJSON).join(", ")}, which cannot safely become ${keys.length > 1 ? "variables" : "a variable"}. The template for JSON has every key.`;

// The agent parses the path as a URL.
const formatRead = (secret) => `secret ${quoteJSON(encodePath(secret.api.data))}`;
const formatDataField = (secret) => (secret.isVersioned ? ".Data.data" : ".Data");

function buildRun({ secret, data, keys, namespace }) {
	const omitted = keys.filter((key) => !fitsVariable(key, data[key]));
	if (omitted.some((key) => /\p{Cc}/u.test(key))) return null; // a command to paste cannot name such a key
	const { path } = secret;
	const flags = [
		`-path=${/^[^/]*=/.test(path) ? "/" : ""}${path}`, // otherwise it reads as PREFIX=PATH
		...omitted.map((key) => `-exclude=${key}`),
	];
	const command = formatCLI({ cli: ["run", ...flags, "--", "./app"] }, namespace);
	return { snippet: `# Each key becomes an environment variable.\n${command}`, warning: describeOmitted(omitted) };
}

/** Return the keys by the names of their variables. `api-key` becomes `api_key`, unless another key has that name. */
function assignVariables({ data, keys }) {
	const variables = new Map();
	for (const key of keys) {
		const name = key.replace(/[-. ]/g, "_");
		const isTaken = variables.has(name) || (name !== key && Object.hasOwn(data, name));
		if (!isTaken && fitsVariable(name, data[key]) && !isEvaluatedName(name) && !READ_ONLY_VARIABLE.test(name))
			variables.set(name, key);
	}
	return variables;
}

function buildShellTemplate(options) {
	const variables = assignVariables(options);
	if (!variables.size) return null;
	const field = formatDataField(options.secret);
	const formatLine = ([name, key]) =>
		`export ${name}={{ template "quote" ${name === key ? `${field}.${key}` : `(index ${field} ${quoteJSON(key)})`} }}`;
	const lines = [QUOTE_TEMPLATE, `{{- with ${formatRead(options.secret)} -}}`, ...[...variables].map(formatLine)];
	const included = new Set(variables.values());
	return {
		snippet: [...lines, "{{ end -}}"].join("\n"),
		warning: describeOmitted(options.keys.filter((key) => !included.has(key))),
	};
}

const formatJSONTemplate = ({ secret }) => `{{ (${formatRead(secret)})${formatDataField(secret)} | toJSONPretty }}`;

function formatPython({ secret, keys, origin, namespace }) {
	const method = secret.isVersioned ? "v2.read_secret_version" : "v1.read_secret";
	return [
		"import hvac",
		"",
		`client = hvac.Client(${quoteJSON(origin)}${namespace ? `, namespace=${quoteJSON(namespace)}` : ""})  # uses VAULT_TOKEN`,
		`response = client.secrets.kv.${method}(`,
		`    mount_point=${quoteJSON(secret.mount.path.slice(0, -1))},`,
		`    path=${quoteJSON(secret.name)},`,
		...(secret.isVersioned ? ["    raise_on_deleted_version=True,"] : []),
		")",
		`value = response["data"]${secret.isVersioned ? '["data"]' : ""}[${quoteJSON(keys[0])}]`,
	].join("\n");
}

function formatTerraform({ secret, keys, namespace }) {
	const type = secret.isVersioned ? "vault_kv_secret_v2" : "vault_kv_secret";
	const name = formatIdentifier(secret, "_");
	const location = secret.isVersioned
		? { mount: secret.mount.path.slice(0, -1), name: secret.name }
		: { path: secret.path };
	const fields = Object.entries({ ...(namespace && { namespace }), ...location });
	const width = Math.max(...fields.map(([field]) => field.length));
	return [
		"# Terraform stores the values in its state.",
		`data "${type}" "${name}" {`,
		...fields.map(([field, value]) => `  ${field.padEnd(width)} = ${quoteHCL(value)}`),
		"}",
		"",
		"locals {",
		`  value = data.${type}.${name}.data[${quoteHCL(keys[0])}]`,
		"}",
	].join("\n");
}

function formatAnnotations(options) {
	const { secret, namespace } = options;
	const name = formatIdentifier(secret, "-");
	const shell = buildShellTemplate(options);
	const isShell = shell && !shell.warning;
	const template = isShell ? shell.snippet : formatJSONTemplate(options);
	const annotations = [
		'agent-inject: "true"',
		'role: "<role>"',
		...(namespace ? [`namespace: ${quoteJSON(namespace)}`] : []),
		`agent-inject-secret-${name}: ${quoteJSON(secret.api.data)}`,
		`agent-inject-template-${name}: |\n${template.replace(/^/gm, "  ")}`,
	];
	return [
		isShell ? `# In a shell, run: . /vault/secrets/${name}` : `# The file /vault/secrets/${name} has the keys as JSON.`,
		...annotations.map((line) => `vault.hashicorp.com/${line}`),
	].join("\n");
}

/** @type {Record<string, (options: any) => {snippet: string, warning?: string | false} | null>} */
const BUILDERS = {
	"strongroom run": buildRun,
	"Agent template for a shell": buildShellTemplate,
	"Agent template for JSON": (options) => ({ snippet: formatJSONTemplate(options) }),
	"Python with hvac": (options) => ({ snippet: formatPython(options) }),
	Terraform: (options) => ({ snippet: formatTerraform(options) }),
	"Kubernetes annotations": (options) => ({ snippet: formatAnnotations(options) }),
};

/**
 * Return the requests of "Copy as" that read a secret from an application. A way that cannot read it is left out.
 * @param {{secret: any, data: Record<string, unknown>, origin: string, namespace: string}} options
 */
export function buildSnippets(options) {
	if (options.secret.mount.type === "cubbyhole") return []; // an application has its own
	const data = Object.keys(options.data).length ? options.data : { key: "" };
	return Object.entries(BUILDERS).flatMap(([label, build]) => {
		const result = build({ ...options, data, keys: Object.keys(data) });
		return result ? { ...buildRead(options.secret), label, ...result } : [];
	});
}
