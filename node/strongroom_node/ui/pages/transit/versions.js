// The timeline of a key's versions, and its rotation.

import { write } from "../../api.js";
import { Badge, Button } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { TextField } from "../../components/job_form.js";
import { Time } from "../../components/page.js";
import { announce, copyText } from "../../components/status.js";
import { h } from "../../render.js";

const VERSIONS_SHOWN = 8;

const isExternal = (key) => key.type === "external-key";

/** Return what the latest version does, and what earlier ones still do. */
function listVerbs({ supports_encryption: encrypts, supports_signing: signs }) {
	if (encrypts) return signs ? ["encrypts and signs", "decrypts and verifies"] : ["encrypts", "decrypts"];
	return [signs ? "signs" : "generates HMACs", "verifies"];
}

/** Ask, and then add a version. Resolves to whether it was added. */
export function confirmRotation(path, key) {
	const [active, passive] = listVerbs(key);
	const state = { reference: "" };
	const next = key.latest_version + 1;
	const text = () => [
		h("p", null, `From now on, version ${next} ${active}. Version ${key.latest_version} still ${passive}.`),
		key.supports_signing && h("p", null, "Clients that verify with the public key need the new one."),
		isExternal(key) && TextField(state, "reference", "External key", { required: true, placeholder: "CONFIG:KEY" }),
	];
	async function run() {
		await write(path, isExternal(key) ? { external_key_ref: state.reference.trim() } : {});
		announce(`Rotated ${key.name}.`);
	}
	return confirmAction({ title: `Rotate ${key.name}?`, text, action: "Rotate", kind: "primary", run });
}

// A version is a Unix time, the reference of an external key, or an object with the public key. HMAC keys list none.
function Version(key, number) {
	const version = key.keys?.[number];
	const time = typeof version === "number" ? version * 1000 : version?.creation_time;
	const [active, passive] = listVerbs(key);
	const isLatest = number === key.latest_version;
	const copy = () => copyText(version.public_key, "the public key");
	return h(
		"li",
		{ key: number, "aria-current": isLatest || null },
		h(
			"div",
			{ class: "row" },
			h("strong", null, `Version ${number}`),
			Badge(
				isLatest ? "ok" : "",
				(isLatest ? active : passive).replace(/^./, (letter) => letter.toUpperCase()),
			),
			version?.public_key &&
				Button({ kind: "quiet", icon: "copy", label: `Copy the public key of version ${number}`, onclick: copy }),
		),
		h("p", { class: "help" }, time ? ["Created ", Time(time)] : typeof version === "string" && version),
	);
}

/** Draw the usable versions, latest first. `state.showsAll` is set when the user asks for all of them. */
export function Versions(key, state) {
	const oldest = Math.max(1, key.min_decryption_version, key.min_available_version);
	const count = key.latest_version - oldest + 1;
	const length = state.showsAll ? count : Math.min(count, VERSIONS_SHOWN);
	const retired = oldest === 2 ? "Version 1 is" : `Versions 1 to ${oldest - 1} are`;
	return [
		h(
			"ol",
			{ class: "transit-versions" },
			Array.from({ length }, (_, index) => Version(key, key.latest_version - index)),
		),
		length < count && h("div", null, Button({ onclick: () => (state.showsAll = true) }, `Show all ${count}`)),
		oldest > 1 && h("p", { class: "help" }, `${retired} below the minimum decryption version, and cannot be used.`),
	];
}
