// Read the values of a Kubernetes Secret or ConfigMap manifest.

import { isObject } from "../../../diff.js";

export const isManifest = (data) => typeof data.apiVersion === "string" && typeof data.kind === "string";

function decodeValue(encoded) {
	const bytes = Uint8Array.from(atob(encoded ?? ""), (character) => character.charCodeAt(0));
	try {
		return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
	} catch {
		return null;
	}
}

/** Return the values that a pod would see. A manifest of another kind is returned as it is, with a warning. */
export function parseManifest(manifest) {
	const { kind } = manifest;
	if (kind !== "Secret" && kind !== "ConfigMap")
		return { data: manifest, warnings: ["This Kubernetes manifest is not a Secret. Its fields become the keys."] };
	const isSecret = kind === "Secret";
	const listEntries = (name) => (isObject(manifest[name]) ? Object.entries(manifest[name]) : []);
	const warnings = [
		`This is a Kubernetes ${kind}. Only its values are used${isSecret ? ", decoded from base64" : ""}.`,
	];
	const decoded = listEntries(isSecret ? "data" : "binaryData").map(([key, encoded]) => {
		let text;
		try {
			text = decodeValue(encoded);
		} catch {
			throw new Error(
				`The value of “${key}” is not base64. Plain text belongs in ${isSecret ? "stringData" : "data"}.`,
			);
		}
		if (text === null) warnings.push(`“${key}” is binary, and stays in base64.`);
		return [key, text ?? encoded];
	});
	return { data: Object.fromEntries([...decoded, ...listEntries(isSecret ? "stringData" : "data")]), warnings };
}
