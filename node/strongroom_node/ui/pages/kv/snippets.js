// "Use this secret": how an application reads it. Names become string literals of each language, and no value appears.

import { formatCLI, quoteJSON } from "../../copy_as.js";
import { buildRead } from "./store.js";

const IDENTIFIER = /^[A-Za-z_]\w*$/;
const quoteHCL = (text) => quoteJSON(text).replace(/([$%])\{/g, "$1$1{");
const formatIdentifier = (secret, separator) =>
	secret.name
		.split("/")
		.at(-1)
		.toLowerCase()
		.replace(/[^a-z0-9]+/g, separator)
		.replace(/^[^a-z]+|[^a-z0-9]+$/g, "") || "secret";

function formatRun({ secret, namespace }) {
	const path = /^[^/]*=/.test(secret.path) ? `/${secret.path}` : secret.path; // otherwise it reads as PREFIX=PATH
	const command = formatCLI({ cli: ["run", `-path=${path}`, "--", "./app"] }, namespace);
	return `# Each key becomes an environment variable.\n${command}`;
}

function formatTemplate({ secret, keys }) {
	const data = secret.isVersioned ? ".Data.data" : ".Data";
	const formatLine = (key) =>
		IDENTIFIER.test(key)
			? `${key}={{ ${data}.${key} }}`
			: `{{ ${quoteJSON(key)} }}={{ index ${data} ${quoteJSON(key)} }}`;
	return [`{{- with secret ${quoteJSON(secret.api.data)} -}}`, ...keys.map(formatLine), "{{ end -}}"].join("\n");
}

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
	return [
		'agent-inject: "true"',
		'role: "<role>"',
		...(namespace ? [`namespace: ${quoteJSON(namespace)}`] : []),
		`agent-inject-secret-${name}: ${quoteJSON(secret.api.data)}`,
		`agent-inject-template-${name}: |\n${formatTemplate(options).replace(/^/gm, "  ")}`,
	]
		.map((line) => `vault.hashicorp.com/${line}`)
		.join("\n");
}

const FORMATTERS = {
	"strongroom run": formatRun,
	"Agent template": formatTemplate,
	"Python with hvac": formatPython,
	Terraform: formatTerraform,
	"Kubernetes annotations": formatAnnotations,
};

/**
 * Return the requests of "Copy as" that read a secret from an application.
 * @param {{secret: any, keys: string[], origin: string, namespace: string}} options
 */
export function buildSnippets({ keys, ...options }) {
	if (options.secret.mount.type === "cubbyhole") return []; // an application has its own
	return Object.entries(FORMATTERS).map(([label, format]) => ({
		...buildRead(options.secret),
		label,
		snippet: format({ ...options, keys: keys.length ? keys : ["key"] }),
	}));
}
