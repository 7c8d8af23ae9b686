// The operations of the workbench. `inputs` are names in INPUTS, and `outputs` are `[field, label, input that it fills]`.

import { encodeBase64 } from "../../field_values.js";

export const INPUTS = {
	plaintext: { label: "Plaintext", isData: true },
	message: { label: "Message", isData: true },
	ciphertext: { label: "Ciphertext", placeholder: "vault:v1:…" },
	proof: { label: "Signature or HMAC", placeholder: "vault:v1:…" },
};

const encode = (state, name) => (state.isBase64 ? (state[name] ?? "").trim() : encodeBase64(state[name] ?? ""));
const readCiphertext = (state) => ({ ciphertext: state.ciphertext?.trim() ?? "" });
const readMessage = (state) => ({ input: encode(state, "message") });

// Both have the form `vault:v1:BASE64`. The workbench's HMACs are SHA-256, and every signature is longer.
const isHMAC = (key, text) => !key.supports_signing || /:[^:]{44}$/.test(text);

/** `needs` is the key's field that says whether its type supports the operation. */
export const OPERATIONS = [
	{
		title: "Encrypt",
		action: "Encrypt text",
		path: "encrypt",
		needs: "supports_encryption",
		inputs: ["plaintext"],
		buildBody: (state) => ({ plaintext: encode(state, "plaintext") }),
		outputs: [["ciphertext", "Ciphertext", "ciphertext"]],
	},
	{
		title: "Decrypt",
		action: "Decrypt text",
		path: "decrypt",
		needs: "supports_decryption",
		inputs: ["ciphertext"],
		buildBody: readCiphertext,
		outputs: [["plaintext", "Plaintext"]],
	},
	{
		title: "Rewrap",
		action: "Rewrap ciphertext",
		help: "Encrypts a ciphertext again with the latest version, without showing its plaintext.",
		path: "rewrap",
		needs: "supports_decryption",
		inputs: ["ciphertext"],
		buildBody: readCiphertext,
		outputs: [["ciphertext", "New ciphertext", "ciphertext"]],
	},
	{
		title: "Data key",
		action: "Generate data key",
		help: "Encrypt large data yourself with this 256-bit key, and store only its ciphertext beside the data.",
		path: "datakey/plaintext",
		needs: "supports_encryption",
		inputs: [],
		buildBody: () => ({}),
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
		buildBody: readMessage,
		outputs: [["signature", "Signature", "proof"]],
	},
	{
		title: "HMAC",
		action: "Generate HMAC",
		path: "hmac",
		hasNoContext: true,
		inputs: ["message"],
		buildBody: readMessage,
		outputs: [["hmac", "HMAC", "proof"]],
	},
	{
		title: "Verify",
		action: "Verify message",
		path: "verify",
		inputs: ["message", "proof"],
		buildBody(state, key) {
			const proof = state.proof?.trim() ?? "";
			return { ...readMessage(state), [isHMAC(key, proof) ? "hmac" : "signature"]: proof };
		},
		outputs: [],
	},
];
