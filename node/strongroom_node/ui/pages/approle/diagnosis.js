// Test a connected application: its role, its secrets, and whether its host has reached this server.

import { list, loadCapabilities, read, write } from "../../api.js";
import { testLogin } from "../connect/test_login.js";
import { isVersioned } from "../policies/rules.js";

const NEW_SECRET_ID =
	"Go back to the first step and continue, which creates a new secret ID. Use it within 15 minutes.";
/** @type {[RegExp, string, string][]} What the CLI and the agent print, the reason, and the remedy. */
const MISTAKES = [
	[
		/hostname mismatch|IP address mismatch|not valid for|certificate is valid for/i,
		"The server's certificate does not name the address that the host uses.",
		"In the second step, enter an address that is in the certificate. Then download agent.hcl again.",
	],
	[
		/certificate verify failed|unknown authority|VAULT_CACERT|ca\.pem/i,
		"The host cannot verify the server's certificate.",
		"In the second step, paste the certificate of the CA that issued it. Then download ca.pem and agent.hcl, and copy the commands again.",
	],
	[
		/refused|timed out|no route to host|name or service not known|name resolution|unreachable/i,
		"The host cannot reach the server.",
		"In the second step, enter an address that the host can reach, or open the firewall. Then download agent.hcl again.",
	],
	[
		/wrapping token is not valid|already unwrapped|invalid role or secret ID/i,
		"The secret ID has expired, or was already used.",
		NEW_SECRET_ID,
	],
	[
		/no such file|may have removed it/i,
		"A file is missing.",
		"Run the commands in the directory that has all the files, in their order.",
	],
];

async function isWrapped(token) {
	try {
		return Boolean(await write("sys/wrapping/lookup", { token }));
	} catch (error) {
		if (error.status === 400) return false;
		throw error;
	}
}

/** Return whether the secret or folder is known not to exist. This reads no value. */
async function isMissing({ mount, path, apiPath }) {
	const isFolder = apiPath.endsWith("/");
	if (!isFolder && !isVersioned(mount)) return false;
	const target = isVersioned(mount) ? `${mount.path}metadata/${path}` : apiPath;
	if (!(await loadCapabilities([target]))(target, isFolder ? "list" : "read")) return false;
	return isFolder ? !(await list(target, { limit: 1 })).keys.length : !(await read(target));
}

async function findProblem({ secret, token, expiresAt }, output) {
	const [, reason, remedy] = MISTAKES.find(([pattern]) => pattern.test(output)) ?? [];
	if (reason) return { reason, remedy };
	if (secret && (await isMissing(secret)))
		return {
			reason: `There is no secret ${secret.apiPath.endsWith("/") ? "in" : "at"} ${secret.mount.path}${secret.path}`,
			remedy: "Store one there, or correct the path in the first step. A folder ends with a slash.",
		};
	if (await isWrapped(token))
		return {
			reason: "The host has not unwrapped its secret ID yet.",
			remedy: "Run the commands of the previous step there. If one fails, paste its output above.",
		};
	if (Date.now() > expiresAt)
		return { reason: "The wrapped secret ID has expired, unless the host used it in time.", remedy: NEW_SECRET_ID };
	return null;
}

/**
 * Return the Outcome of the test. `output` is what a failed command has printed on the host.
 * @param {{mountPath: string, role: string, roleID: string, secret: any, token: string, expiresAt: number}} credentials
 * @param {string} output
 */
export async function testApplication(credentials, output) {
	const problem = await findProblem(credentials, output);
	if (problem) return { title: "The application is not connected", ...problem };
	const { mountPath, role, roleID, secret } = credentials;
	const { data } = await write(`${mountPath}role/${role}/secret-id`, { num_uses: 1, ttl: "1m" });
	const outcome = await testLogin({
		path: `${mountPath}login`,
		data: { role_id: roleID, secret_id: data.secret_id },
		paths: secret ? [secret.apiPath] : [],
	});
	if (outcome.reason) return outcome;
	const warnings = [...(outcome.warnings ?? [])];
	if (output.trim()) warnings.push("The pasted output has no error that this test knows.");
	// The login's own name is the role ID, which is half of a credential.
	const identity = [["Role", role], ...outcome.identity.filter(([label]) => label !== "Name")];
	return { ...outcome, identity, warnings, title: "The secret ID has been unwrapped, and the role can log in" };
}
