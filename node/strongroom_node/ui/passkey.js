// Passkeys in the browser: WebAuthn's two ceremonies, and messages for their failures.
//
// The conversions are ours, because the objects that password managers return often lack a working `toJSON`.

import { send } from "./api.js";

export const PASSKEY_API = "sys/mfa/webauthn/";

const toBytes = (text) => Uint8Array.from(atob(text.replace(/-/g, "+").replace(/_/g, "/")), (c) => c.charCodeAt(0));
const toText = (buffer) =>
	btoa(Array.from(new Uint8Array(buffer), (byte) => String.fromCharCode(byte)).join(""))
		.replace(/\+/g, "-")
		.replace(/\//g, "_")
		.replace(/=/g, "");
const decodeIDs = (descriptors = []) =>
	descriptors.map((descriptor) => ({ ...descriptor, id: toBytes(descriptor.id) }));

export const decodeJSON = (text) => JSON.parse(new TextDecoder().decode(toBytes(text)));
export const isIPAddress = (hostname) => /^[\d.]+$|^\[/.test(hostname);
export const isNotEnrolled = (error) => error.status === 400 && error.message.includes("no passkey is enrolled");

/** Return why this page cannot use the passkeys of a method with these origins, or an empty string if it can. */
export function findObstacle(origins) {
	const advice = `Open ${origins[0]}/ui/ instead.`;
	if (isIPAddress(location.hostname)) return `Passkeys need a host name, not an IP address. ${advice}`;
	if (!isSecureContext) return `Passkeys need HTTPS. ${advice}`;
	if (!origins.includes(location.origin)) return `This passkey method does not allow ${location.origin}. ${advice}`;
	return window.PublicKeyCredential ? "" : "This browser does not support passkeys. Use a current one.";
}

// Browsers deliberately report a cancellation, a timeout and a missing passkey alike.
const FAILURES = {
	NotAllowedError:
		"The passkey prompt was canceled or timed out, or the device has no suitable passkey with a PIN or biometrics.",
	InvalidStateError: "This device already has one of your passkeys. Use another device or security key.",
	NotSupportedError: "This browser or device does not support the required kind of passkey.",
	ConstraintError: "This device cannot verify you. Set up a PIN or biometrics on it.",
	SecurityError: "The browser does not allow this method's passkeys at this address.",
};

async function runCeremony(origins, start) {
	const obstacle = findObstacle(origins);
	if (obstacle) throw new Error(obstacle);
	const { id, rawId, type, response } = await start().catch((error) => {
		// The browser's text is the only hint at these two causes.
		const isBlocked = /certificate|policy/i.test(error.message);
		throw new Error((!isBlocked && FAILURES[error.name]) || `The browser rejected the passkey: ${error.message}`);
	});
	const names = ["clientDataJSON", "attestationObject", "authenticatorData", "signature", "userHandle"];
	const fields = names.filter((name) => response[name]?.byteLength).map((name) => [name, toText(response[name])]);
	const encoded = { ...Object.fromEntries(fields), transports: response.getTransports?.() };
	return toText(new TextEncoder().encode(JSON.stringify({ id, rawId: toText(rawId), type, response: encoded })));
}

/** Request a challenge. `body` has `method_id` and `purpose`, and for a pending login `mfa_request_id`. */
export async function requestChallenge(body, options = {}) {
	const token = body.mfa_request_id ? "" : undefined;
	return (await send({ method: "POST", path: `${PASSKEY_API}challenge`, body, token, ...options })).data;
}

/** Let the user sign a challenge with a passkey, and return the assertion. */
export const signChallenge = ({ options, allowed_origins: origins }, signal) =>
	runCeremony(origins, async () =>
		navigator.credentials.get({
			publicKey: {
				...options,
				challenge: toBytes(options.challenge),
				allowCredentials: decodeIDs(options.allowCredentials),
			},
			signal,
		}),
	);

/** Let the user create a passkey, and return the credential to enroll. */
export const createCredential = ({ options, allowed_origins: origins }) =>
	runCeremony(origins, async () =>
		navigator.credentials.create({
			publicKey: {
				...options,
				challenge: toBytes(options.challenge),
				user: { ...options.user, id: toBytes(options.user.id) },
				excludeCredentials: decodeIDs(options.excludeCredentials),
			},
		}),
	);

/** Request a challenge, and return its assertion. */
export const getAssertion = async (body) => signChallenge(await requestChallenge(body));

/** Return the caller's passkey methods, each with the caller's passkeys. */
export async function listOwnMethods() {
	const body = await send({ method: "GET", path: `${PASSKEY_API}passkeys` });
	return body?.data.methods ?? [];
}
