// Plain words for the errors of a login. The server's own texts stay as Vault has them, because clients match them.

/** @type {[RegExp, string][]} */
const FACTOR_ERRORS = [
	[/^invalid request ID$/, "This login has expired. Go back, and log in again."],
	[/maximum MFA validation attempts .* in (\d+) seconds/, "Too many wrong passcodes. Try again in $1 seconds."],
	[/code already used; .* in (\d+) seconds/, "This passcode was already used. Wait up to $1 seconds for the next one."],
	[
		/MFA secret for method name .* not present/,
		"You have not set up an authenticator app for this method. Ask an administrator to enroll you.",
	],
	[/MFA credentials not supplied or incorrect/, "This passcode is incorrect. Enter the one that your app shows now."],
];

/** @type {[RegExp, string][]} */
const CREDENTIAL_ERRORS = [
	// The server gives the same text if the directory rejects its own search account.
	[
		/ldap operation failed: failed to bind as user/,
		"The directory did not accept this login. Check your username and password. If they are right, ask an administrator.",
	],
	[/^current_password is wrong/, "The current password is incorrect."],
	[/Vault login failed\. Expired or missing OAuth state/, "This login has expired. Log in again."],
	[/Vault login failed\. (.*)/s, "The login with your provider failed. Try again, or tell an administrator this: $1"],
];

function explain(/** @type {[RegExp, string][]} */ errors, message) {
	const [pattern, text] = errors.find(([candidate]) => candidate.test(message)) ?? [];
	return pattern ? message.match(pattern)[0].replace(pattern, text) : message;
}

/** Return the message for a second factor that the server has rejected. */
export const explainFactorError = ({ message }) => explain(FACTOR_ERRORS, message);

/** Return the message for a password or a provider's response that the server has rejected. */
export const explainCredentialError = ({ message }) => explain(CREDENTIAL_ERRORS, message);

/** Return the message for a failed login. The server does not reveal which of the causes applies. */
export function explainLoginError({ status, message }, /** @type {string} */ type) {
	if (status === 403 && type === "token") return "This token is invalid or expired, or may not look itself up.";
	if (message !== "permission denied" || type === "oidc") return explainCredentialError({ message });
	return (
		"This login was denied. After too many wrong passwords, a user is locked out for a while, even with the right one. " +
		"Try again later, or ask an administrator to check your account and the mount path."
	);
}
