// The commands of the SSH guide, and what their output means. This module does no I/O.

import { quoteShell } from "./quoting.js";

export const CA_FILE = "/etc/ssh/strongroom-ca.pub";
const ACCOUNT = /^\w[\w.@-]*$/;
const HOST = /^(?:(\w[\w.-]*)|\[([0-9a-f:.]+)\])(?::(\d{1,5}))?$/i;

/** @typedef {{signPath: string, namespace: string, account: string, policy: string}} Login */

/** Return the accounts in a list. Throws for a wildcard or a template, which would allow other accounts. */
export function parseAccounts(/** @type {string} */ text) {
	const accounts = [...new Set(text.split(/[\s,]+/).filter(Boolean))];
	if (!accounts.length || !accounts.every((account) => ACCOUNT.test(account)))
		throw new Error("Enter the name of each account, such as ubuntu, deploy. Wildcards are not allowed.");
	return accounts;
}

/** Return the arguments of ssh for `host` or `host:port`, or null if the text is neither. */
export function formatDestination(/** @type {string} */ text) {
	const [isValid, name, address, port] = text.trim().match(HOST) ?? [];
	return isValid ? `${port ? `-p ${port} ` : ""}${name ?? address}` : null;
}

/** Return the command that signs the key at `key`, which is shell text, and saves the certificate where ssh finds it. */
export const formatSign = (/** @type {Login} */ { signPath, namespace, account }, /** @type {string} */ key) =>
	`strongroom write ${namespace ? `${quoteShell(`-namespace=${namespace}`)} ` : ""}-field=signed_key -- ${quoteShell(signPath)} \\
  valid_principals=${account} public_key=@"${key}.pub" \\
  > "${key}-cert.pub"`;

/** Return a command that logs in with a temporary key, and prints only the lines that `diagnoseLogin` needs. */
export const formatLoginTest = (/** @type {Login} */ login, /** @type {string} */ destination) => `(
dir=$(mktemp -d) && trap 'rm -r "$dir"' EXIT &&
ssh-keygen -q -t ed25519 -N '' -f "$dir/key" &&
${formatSign(login, "$dir/key")} &&
ssh -v -n -S none -i "$dir/key" -o IdentitiesOnly=yes \\
  -o PreferredAuthentications=publickey -l ${login.account} ${destination} true
) 2>&1 | awk '!/^debug1/ || /Server accepts|Authentication succ/'`;

export const formatServerCheck = (/** @type {Login} */ { account }) =>
	`sudo sshd -T | grep -E '^(trustedusercakeys|authorizedprincipalsfile) '
id ${account}
sudo journalctl -t sshd -t sshd-session -n 5 --no-pager`;

/** @returns {[RegExp, string, string][]} What the commands print, the reason, and the remedy. The first match counts. */
const listMistakes = ({ account, policy }) => [
	[
		/Code: 403|missing client token/,
		"Your token may not sign keys with this role.",
		`Attach the policy ${policy} to your user or group, and run strongroom login again.`,
	],
	[
		/Error writing data|strongroom: (command )?not found/,
		"The CLI could not sign the key.",
		"Install the CLI, set VAULT_ADDR, and VAULT_CACERT for a private CA, and run strongroom login.",
	],
	[
		/Connection refused|timed out|Could not resolve|No route to host/,
		"ssh cannot reach the server.",
		"Correct its name and port above, or open the firewall.",
	],
	[
		/Host key verification failed/,
		"ssh does not trust the server's host key.",
		"Connect once with plain ssh, and verify the fingerprint.",
	],
	[
		/^trustedusercakeys none/m,
		"sshd trusts no CA.",
		`Add “TrustedUserCAKeys ${CA_FILE}” to sshd_config, above any Match block, and reload sshd.`,
	],
	[
		/no such user|Invalid user/,
		`The server has no account ${account}.`,
		"Create the account there, or enter an existing one in the first step.",
	],
	[
		/Certificate invalid: (not yet valid|expired)/,
		"By the server's clock, the certificate is not valid now.",
		"Synchronize the clocks of the server and of Strongroom with NTP.",
	],
	[
		/not contain an authorized principal|^authorizedprincipalsfile (?!none)/m,
		"sshd accepts only the principals in its AuthorizedPrincipalsFile.",
		`Add the line “${account}” to that file.`,
	],
	[
		/^trustedusercakeys /m,
		"sshd does not seem to trust this CA.",
		"Append the CA's public key, as one line, to the file that trustedusercakeys names in the output, and reload sshd. It uses only the first such setting.",
	],
	[
		/Permission denied \(/,
		"sshd rejected the certificate, and does not tell the client why.",
		"Check that you reloaded sshd. Then run the server's commands, and paste their output too.",
	],
];

/**
 * Return the `reason` and `remedy` of a failed test, or null if sshd accepted the certificate.
 * @param {Login} login
 * @param {string} output
 */
export function diagnoseLogin(login, output) {
	const isAuthenticated = /^Authenticated to |Authentication succeeded/m.test(output);
	// Another key of the user can succeed after the certificate has failed.
	if (isAuthenticated && /-CERT |-cert-v01/.test(output.match(/Server accepts key.*/g)?.at(-1) ?? "")) return null;
	const text = isAuthenticated ? `${output}\nPermission denied (` : output;
	const [, reason, remedy] = listMistakes(login).find(([pattern]) => pattern.test(text)) ?? [];
	if (reason) return { reason, remedy };
	return {
		reason: "The output shows no login, and no known error.",
		remedy: "Paste everything that the command printed.",
	};
}
