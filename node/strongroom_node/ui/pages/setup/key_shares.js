// The controls that the initialization shares with the page for the first recovery keys.

import { Button, Field } from "../../components/basics.js";
import { download } from "../../components/files.js";
import { SecretValue } from "../../components/secret_value.js";
import { h } from "../../render.js";

export const SHARES_MAX = 255;

/** Return a row of `Properties` with a key to copy or download. `downloaded` collects the names of saved keys. */
export function KeyRow(title, value, downloaded) {
	const name = title.toLowerCase();
	function onclick() {
		download(`strongroom-${name.replaceAll(" ", "-")}.txt`, `${value}\n`, "text/plain");
		downloaded.add(name);
	}
	const icon = downloaded.has(name) ? "ok" : "download";
	const button = Button({ kind: "quiet", icon, label: `Download ${name}`, onclick });
	return [title, h("div", { class: "value" }, SecretValue(name, value), button)];
}

export const RecoveryUnsealField = (state) =>
	Field({
		id: "recovery-unseal",
		type: "checkbox",
		label: "Let these keys replace a lost seal",
		help: "Together they then decrypt the storage and every later backup. Guard them like unseal keys.",
		checked: state.canUnseal,
		onchange: (event) => (state.canUnseal = event.target.checked),
	});
