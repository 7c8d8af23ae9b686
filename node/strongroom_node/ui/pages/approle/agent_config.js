// The policy and the agent configuration of an application.

import { formatPolicy } from "../../copy_as.js";

// HCL's escapes are those of JSON, but it also interpolates.
const quote = (text) => JSON.stringify(text).replaceAll("${", () => "\\u0024{");
const isVersioned = (mount) => mount.options?.version === "2";
const formatDataPath = ({ mount, path }) => `${mount.path}${isVersioned(mount) ? "data/" : ""}${path}`;

/**
 * Return a policy that reads one secret, or all in a folder if `path` ends with a slash. Return null if a policy would
 * read the path as a pattern.
 * @param {{mount: any, path: string}} secret
 */
export function formatReadPolicy(secret) {
	const rule = formatPolicy({ method: "GET", path: formatDataPath(secret) });
	return rule && `${secret.path.endsWith("/") ? rule.replace(/" \{\n/, '*" {\n') : rule}\n`;
}

function formatTemplate(secret) {
	const data = isVersioned(secret.mount) ? ".Data.data" : ".Data";
	const contents = `{{ with secret ${JSON.stringify(formatDataPath(secret))} }}{{ ${data} | toJSON }}{{ end }}`;
	return `
template {
  destination = "secrets.json"
  perms       = "0600"
  contents    = ${quote(contents)}
}
`;
}

/**
 * Return the configuration of an agent that logs in with a wrapped secret ID. It writes its token, and `secret`, to files.
 * @param {{address: string, namespace: string, mountPath: string, role: string, secret?: {mount: any, path: string}}} options
 */
export function formatAgentConfig({ address, namespace, mountPath, role, secret }) {
	return `vault {
  address = ${quote(address)}${namespace ? `\n  namespace = ${quote(namespace)}` : ""}
}

auto_auth {
  method "approle" {
    mount_path = ${quote(mountPath.slice(0, -1))}
    config = {
      role_id_file_path                = "role-id"
      secret_id_file_path              = "secret-id"
      secret_id_response_wrapping_path = ${quote(`${mountPath}role/${role}/secret-id`)}
    }
  }

  sink "file" {
    config = {
      path = "token"
    }
  }
}
${secret && !secret.path.endsWith("/") ? formatTemplate(secret) : ""}`;
}
