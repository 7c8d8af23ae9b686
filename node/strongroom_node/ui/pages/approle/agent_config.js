// The configuration of an application's agent, and the commands that start it. This module does no I/O.

import { encodePath } from "../../router.js";
import { indent, quoteHCL, quoteShell } from "../connect/quoting.js";
import { isVersioned } from "../policies/rules.js";

/** @typedef {{mount: any, path: string, apiPath: string}} Secret A secret, or a folder if `apiPath` ends with a slash. */
/** @typedef {{address: string, namespace: string, hasCA: boolean}} Server */

// The result of quoteHCL is also a string of Go's templates, on one line. `secret` parses its path as a URL.
const formatSecretTemplate = ({ mount, apiPath }) =>
	`{{ (secret ${quoteHCL(encodePath(apiPath))}).Data${isVersioned(mount) ? ".data" : ""} | toJSONPretty }}`;

function formatFolderTemplate({ mount, path, apiPath }) {
	const listPath = isVersioned(mount) ? `${mount.path}metadata/${path}` : apiPath;
	const formatRead = (prefix) => `(secret (print ${quoteHCL(encodePath(prefix))} $escaped)).Data`;
	// A deleted secret is still listed, and reading it would stop the whole template.
	const store = isVersioned(mount)
		? `{{- $metadata := ${formatRead(listPath)} }}
{{- with index $metadata.versions (print $metadata.current_version) }}
  {{- $isDeleted := and .deletion_time (le .deletion_time timestamp) }}
  {{- if not (or .destroyed $isDeleted) }}
    {{- scratch.MapSet "all" $name ${formatRead(apiPath)}.data }}
  {{- end }}
{{- end }}`
		: `{{- scratch.MapSet "all" $name ${formatRead(apiPath)} }}`;
	return `{{- define "folder" }}
  {{- range $key := secrets (print ${quoteHCL(listPath)} .) }}
    {{- $name := print $ $key }}
    {{- $escaped := urlquery $name | replaceAll "+" "%20" }}
    {{- if sprig_hasSuffix "/" $key }}{{ template "folder" $name }}{{ else }}
      ${indent(store, 6)}
    {{- end }}
  {{- end }}
{{- end }}
{{- template "folder" "" }}
{{- or (scratch.Get "all") sprig_dict | toJSONPretty }}`;
}

const formatTemplate = (secret) => `
template {
  destination = "secrets.json"
  contents    = <<EOT
${secret.apiPath.endsWith("/") ? formatFolderTemplate(secret) : formatSecretTemplate(secret)}
EOT
}
`;

/**
 * Return the configuration of an agent that writes its token, and `secret`, to files. With `isKept` it reads the secret
 * ID that the command of `formatUnwrap` has saved; otherwise it unwraps the secret ID itself.
 * @param {{server: Server, mountPath: string, role: string, isKept: boolean, secret?: Secret}} options
 */
export function formatAgentConfig({ server, mountPath, role, isKept, secret }) {
	const vault = [
		`address = ${quoteHCL(server.address)}`,
		server.hasCA && 'ca_cert = "ca.pem"',
		server.namespace && `namespace = ${quoteHCL(server.namespace)}`,
	];
	const option = isKept
		? "remove_secret_id_file_after_reading = false"
		: `secret_id_response_wrapping_path = ${quoteHCL(`${mountPath}role/${role}/secret-id`)}`;
	return `vault {
  ${vault.filter(Boolean).join("\n  ")}
}

auto_auth {
  method "approle" {
    mount_path = ${quoteHCL(mountPath.slice(0, -1))}
    config = {
      role_id_file_path   = "role-id"
      secret_id_file_path = "${isKept ? "unwrapped-id" : "secret-id"}"
      ${option}
    }
  }

  sink "file" {
    config = {
      path = "token"
      mode = "0600"
    }
  }
}
${secret ? formatTemplate(secret) : ""}`;
}

const formatFlags = (/** @type {Server} */ { address, namespace, hasCA }) =>
	[`-address=${address}`, hasCA && "-ca-cert=ca.pem", namespace && `-namespace=${namespace}`]
		.filter(Boolean)
		.map(quoteShell)
		.join(" ");

/** Return the command that saves the secret ID in a file that only its owner can read. A failure changes no file. */
export const formatUnwrap = (/** @type {Server} */ server) => `(
  umask 077
  id=$(VAULT_TOKEN="$(cat secret-id)" strongroom unwrap -field=secret_id \\
    ${formatFlags(server)}) &&
  rm -f unwrapped-id && printf %s "$id" > unwrapped-id && rm secret-id
)`;

export const formatLogin = (/** @type {Server} */ server, /** @type {string} */ mountPath) =>
	`strongroom write ${formatFlags(server)} \\\n  ${quoteShell(`${mountPath}login`)} role_id=@role-id secret_id=@unwrapped-id`;
