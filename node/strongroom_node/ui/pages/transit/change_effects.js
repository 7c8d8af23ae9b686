// Ask before a change of a transit key that locks data out or is final. The generated forms make these changes.

import { confirmAction, IRREVERSIBLE } from "../../components/dialog.js";
import { h } from "../../render.js";

const formatVersionsBelow = (version) => (version === 2 ? "version 1" : `versions 1 to ${version - 1}`);

/** Return a sentence or two for each harmful setting in `body`. `before` is empty if the key has not been read. */
function describeSettings(body, before) {
	const isRaised = (name) => body[name] > Math.max(1, before[name] ?? 0);
	const isEnabled = (name) => body[name] && !before[name];
	return [
		isRaised("min_decryption_version") &&
			`Ciphertexts, signatures and HMACs of ${formatVersionsBelow(body.min_decryption_version)} will be rejected ` +
				"until you lower the minimum again. Rewrap the stored ciphertexts first.",
		isRaised("min_encryption_version") &&
			`Clients can no longer request ${formatVersionsBelow(body.min_encryption_version)} to encrypt, sign or ` +
				"generate an HMAC. A lookup by such an HMAC will fail until you lower the minimum again.",
		isEnabled("exportable") && `Any token that may read the key's export path can copy the key. ${IRREVERSIBLE}`,
		isEnabled("allow_plaintext_backup") &&
			`Once the key is exportable, any token that may read its backup path can copy the key. ${IRREVERSIBLE}`,
	].filter(Boolean);
}

function describeRequest(route, body, before) {
	const [, name] = route.match(/^keys\/([^/]+)\/config$/) ?? [];
	if (name) return { title: `Change ${name}?`, action: "Change key", effects: describeSettings(body, before) };
	const effect = "The backup replaces an existing key of its name. What only that key can decrypt will be rejected.";
	const isForcedRestore = /^restore(\/|$)/.test(route) && body.force;
	return { title: "Replace an existing key?", action: "Replace key", effects: isForcedRestore ? [effect] : [] };
}

/** Resolve to whether a request to `mount` may be sent: it is harmless, or the user has confirmed it. */
export async function confirmKeyChange(mount, { path, body = {} }, before = null) {
	if (mount.type !== "transit") return true;
	const { title, action, effects } = describeRequest(path.slice(mount.path.length), body, before ?? {});
	const text = () => effects.map((effect) => h("p", null, effect));
	return !effects.length || confirmAction({ title, text, action, run() {} });
}
