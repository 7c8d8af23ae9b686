// What differs between CI providers: their claims, and their pipeline files. This module does no I/O.
//
// Both providers expand their own expressions even in quoted text. So a user's text reaches a file only percent-encoded
// in a URL, or after a check of its characters.

import { formatURL } from "../../api.js";
import { indent, quoteShell, quoteYAML } from "./quoting.js";

/** @typedef {{origin: string, namespace: string, mountPath: string, role: string, ca: string, secret: any}} Target */

const PATH = /^[\w.-]+(\/[\w.-]+)+$/;

/** Return the audience, which is required. */
export function parseAudience(/** @type {string} */ text) {
	if (!/^[\w.:/@[\]-]+$/.test(text.trim()))
		throw new Error("Enter an audience of letters, digits and the characters of a URL, such as this server's address.");
	return text.trim();
}

/** Return the path of exactly one repository, from the path or its URL. */
export function parseRepository(/** @type {string} */ text) {
	const path = text
		.trim()
		.replace(/^(https?:\/\/[^/]+\/|git@[^:]+:)/, "")
		.replace(/(\.git)?\/?$/, "");
	if (!PATH.test(path)) throw new Error("Enter one repository with its owner, such as acme/shop.");
	return path;
}

/** Return the repository's ID. Its name is not enough: after a deletion or renaming, anyone can register that. */
export function parseRepositoryID(/** @type {string} */ text) {
	if (!/^[1-9]\d*$/.test(text.trim())) throw new Error("Enter the numeric ID, such as 123456.");
	return text.trim();
}

/** Return the events in a list, of which there must be at least one. */
export function parseEvents(/** @type {string} */ text) {
	const events = text.split(/[\s,]+/).filter(Boolean);
	if (!events.length || !events.every((event) => /^[a-z_]+$/.test(event)))
		throw new Error("Enter the name of each event, such as push, schedule.");
	return events;
}

// Tokens go to curl through a pipe, which keeps them out of the process list.
function formatReadScript(/** @type {Target} */ { origin, namespace, mountPath, role, ca, secret }) {
	const formatAddress = (path) =>
		quoteShell(origin + formatURL({ method: "GET", path: namespace ? `${namespace}/${path}` : path, query: {} }));
	const curl = `curl -fsS${ca ? ' --cacert "$ca"' : ""}`;
	const isFolder = secret?.apiPath.endsWith("/");
	return [
		ca && `ca=$(mktemp)\ncat > "$ca" <<'EOF'\n${ca}EOF`,
		`token=$(printf '{"role": "%s", "jwt": "%s"}' ${quoteShell(role)} "$ID_TOKEN" |`,
		`  ${curl} --data @- ${formatAddress(`${mountPath}login`)} |`,
		"  jq -er .auth.client_token)",
		isFolder && "# Replace NAME with a secret in the folder.",
		secret && `(umask 077; printf 'X-Vault-Token: %s' "$token" |`,
		secret && `  ${curl} --header @- ${formatAddress(secret.apiPath + (isFolder ? "NAME" : ""))} |`,
		secret && `  jq -e ${secret.mount.options?.version === "2" ? ".data.data" : ".data"} > secret.json)`,
	]
		.filter(Boolean)
		.join("\n");
}

const formatWorkflow = (name, audience, script) => `on: workflow_dispatch
jobs:
  ${name}:
    runs-on: ubuntu-latest
    permissions:
      id-token: write
    steps:
      - shell: bash
        run: |
          ID_TOKEN=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |
            curl -fsS --header @- "$ACTIONS_ID_TOKEN_REQUEST_URL&audience=${encodeURIComponent(audience)}" |
            jq -er .value)
          ${indent(script, 10)}
`;

const formatJob = (name, audience, script) => `${name}:
  id_tokens:
    ID_TOKEN:
      aud: ${quoteYAML(audience)}
  script:
    - |
      ${indent(script, 6)}
`;

export const PROVIDERS = {
	github: {
		mount: "github-actions",
		noun: "Repository",
		issuer: "https://token.actions.githubusercontent.com",
		issuerHelp: "For GitHub Enterprise Server, it is https://HOST/_services/token.",
		idHelp: "This prints it: gh api repos/OWNER/NAME --jq .id",
		branchHelp: "Leave it empty to allow every branch and tag. The job of a release runs on a tag.",
		// A branch is not enough: pull_request_target, issue_comment and workflow_run have the base or default branch as ref.
		eventClaim: "event_name",
		trustedEvents: ["push", "workflow_dispatch", "schedule", "release"],
		file: "a workflow in .github/workflows/",
		userClaim: "repository",
		buildClaims: (repository, id, branch) => ({
			repository,
			repository_id: id,
			...(branch && { ref: `refs/heads/${branch}` }),
		}),
		formatFile: formatWorkflow,
	},
	gitlab: {
		mount: "gitlab",
		noun: "Project",
		issuer: "https://gitlab.com",
		issuerHelp: "For your own GitLab, it is that server's address.",
		idHelp: "It is the project ID, under Settings > General.",
		branchHelp: "It must be protected. Leave it empty to allow every branch and tag.",
		// A fork's merge request can run in this project, and so can its child pipelines (parent_pipeline).
		eventClaim: "pipeline_source",
		trustedEvents: ["push", "web", "schedule", "api", "trigger"],
		file: ".gitlab-ci.yml",
		userClaim: "project_path",
		// Otherwise a tag, or the branch of a fork's merge request, could have the same name.
		buildClaims: (project, id, branch) => ({
			project_path: project,
			project_id: id,
			...(branch && { ref: branch, ref_type: "branch", ref_protected: "true" }),
		}),
		formatFile: formatJob,
	},
};

/** Return the pipeline that logs in, and writes the secret to a file. */
export const formatPipeline = (provider, /** @type {string} */ audience, /** @type {Target} */ target) =>
	provider.formatFile("read-secret", audience, formatReadScript(target));
