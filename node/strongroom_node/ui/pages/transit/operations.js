// The operations of the workbench. `inputs` are names in INPUTS, and `outputs` are `[field, label, input that it fills]`.

import { encodeBase64 } from "../../field_values.js";

export const INPUTS = {
	plaintext: { label: "Plaintext", isData: true },
	message: { label: "Message", isData: true },
	ciphertext: { label: "Ciphertext", placeholder: "vault:v1:…" },
	proof: { label: "Signature or HMAC", placeholder: "vault:v1:…" },
};

/** The hash algorithms of an HMAC, by its length in bytes. */
const ALGORITHMS_BY_BYTES = {
	20: ["sha1"],
	28: ["sha2-224", "sha3-224"],
	32: ["sha2-256", "sha3-256"],
	48: ["sha2-384", "sha3-384"],
	64: ["sha2-512", "sha3-512"],
};
export const ALGORITHMS = Object.values(ALGORITHMS_BY_BYTES).flat().sort();
const ED25519_SIGNATURE_BYTES = 64;

const readText = (state, name) => state.files[name]?.value ?? state[name]?.trim() ?? "";
const encode = (state, name) =>
	state.isBase64 || state.files[name] ? readText(state, name) : encodeBase64(state[name] ?? "");
const readCiphertext = (state) => ({ ciphertext: readText(state, "ciphertext") });
const readMessage = (state) => ({ input: encode(state, "message") });

/** Return a body for each way to read a proof. Its form `vault:v1:BASE64` names neither its kind nor its algorithm. */
function listVerifications(state, key) {
	const proof = readText(state, "proof");
	const bytes = Math.floor((proof.split(":").at(-1).replace(/[=\s]/g, "").length * 3) / 4);
	const hmacs = (ALGORITHMS_BY_BYTES[bytes] ?? []).map((algorithm) => ({ hmac: proof, hash_algorithm: algorithm }));
	// The signatures of the other types are longer than any HMAC.
	const isShortSignature = bytes === ED25519_SIGNATURE_BYTES && key.type === "ed25519";
	const first = key.supports_signing ? { signature: proof } : { hmac: proof };
	const message = readMessage(state);
	return (hmacs.length && !isShortSignature ? hmacs : [first, ...hmacs]).map((body) => ({ ...message, ...body }));
}

/**
 * `needs` is the key's field that says whether its type supports the operation. `listBodies` returns the body of its
 * request, or several that are tried until one is valid.
 */
export const OPERATIONS = [
	{
		title: "Encrypt",
		action: "Encrypt text",
		fileAction: "Encrypt file",
		path: "encrypt",
		needs: "supports_encryption",
		inputs: ["plaintext"],
		listBodies: (state) => [{ plaintext: encode(state, "plaintext") }],
		outputs: [["ciphertext", "Ciphertext", "ciphertext"]],
	},
	{
		title: "Decrypt",
		action: "Decrypt text",
		fileAction: "Decrypt file",
		path: "decrypt",
		needs: "supports_decryption",
		inputs: ["ciphertext"],
		listBodies: (state) => [readCiphertext(state)],
		outputs: [["plaintext", "Plaintext"]],
	},
	{
		title: "Rewrap",
		action: "Rewrap ciphertext",
		help: "Encrypts a ciphertext again with the latest version, without showing its plaintext.",
		path: "rewrap",
		needs: "supports_decryption",
		inputs: ["ciphertext"],
		listBodies: (state) => [readCiphertext(state)],
		outputs: [["ciphertext", "New ciphertext", "ciphertext"]],
	},
	{
		title: "Data key",
		action: "Generate data key",
		help: "Encrypt large data yourself with this 256-bit key, and store only its ciphertext beside the data.",
		path: "datakey/plaintext",
		needs: "supports_encryption",
		inputs: [],
		listBodies: () => [{}],
		outputs: [
			["plaintext", "Data key"],
			["ciphertext", "Ciphertext", "ciphertext"],
		],
	},
	{
		title: "Sign",
		action: "Sign message",
		path: "sign",
		needs: "supports_signing",
		inputs: ["message"],
		listBodies: (state) => [readMessage(state)],
		outputs: [["signature", "Signature", "proof"]],
	},
	{
		title: "HMAC",
		action: "Generate HMAC",
		path: "hmac",
		hasNoContext: true,
		hasAlgorithm: true,
		inputs: ["message"],
		listBodies: (state) => [{ ...readMessage(state), algorithm: state.algorithm }],
		outputs: [["hmac", "HMAC", "proof"]],
	},
	{
		title: "Verify",
		action: "Verify message",
		path: "verify",
		inputs: ["message", "proof"],
		listBodies: listVerifications,
		outputs: [],
	},
];
