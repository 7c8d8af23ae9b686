// The mounts that may use a key.

import { loadCapabilities, OWN_WARNINGS, remove, send, write } from "../../api.js";
import { catalog } from "../../catalog.js";
import { Button, Icon, Muted, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { SelectField } from "../../components/job_form.js";
import { announce } from "../../components/status.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";

const USES = {
	pki: "add an issuer with",
	ssh: "import an issuer with",
	transit: "create a key of the type external-key with",
};

const formatGrantPath = (key, mountPath) => `${key.path}/grants/${mountPath.slice(0, -1)}`;

/** Return a key's `grants`, and the mounts that the token can grant it to. `isStale` marks a grant without effect. */
export async function loadGrants(key, signal) {
	const response = await send({ method: "LIST", path: `${key.path}/grants`, signal, ...OWN_WARNINGS });
	const paths = response?.data.keys ?? [];
	const stale = response?.warnings?.[0].split(": ").at(-1).split(", ") ?? [];
	const mounts = catalog.mounts.filter(({ type }) => type in USES);
	const can = await loadCapabilities(
		[...paths, ...mounts.map(({ path }) => path)].map((path) => formatGrantPath(key, path)),
	);
	return {
		grants: paths.map((path) => ({
			path,
			isStale: stale.includes(path),
			canRemove: can(formatGrantPath(key, path), "delete"),
		})),
		candidates: mounts.filter(
			({ path }) => (!paths.includes(path) || stale.includes(path)) && can(formatGrantPath(key, path), "update"),
		),
	};
}

/** Ask for a mount, and grant the key to it. */
async function confirmGrant(key) {
	const state = { path: key.candidates.length === 1 ? key.candidates[0].path : "" };
	const typeOf = (path) => catalog.mounts.find((mount) => mount.path === path)?.type;
	function text() {
		const types = [state.path, ...key.grants.filter(({ isStale }) => !isStale).map(({ path }) => path)].map(typeOf);
		const isRisky = types.includes("transit") && types.some((type) => type === "pki" || type === "ssh");
		const choices = key.candidates.map(({ path, type }) => [path, `${path} (${type})`]);
		return [
			SelectField(state, "path", "Mount", [["", "Choose a mount"], ...choices], { required: true }),
			state.path &&
				h(
					"p",
					null,
					`To use the key there, ${USES[typeOf(state.path)]} the reference `,
					h("code", null, key.reference),
					".",
				),
			isRisky &&
				Notice(
					"danger",
					"A CA and a transit mount would share this key. Transit signs anything, so its users could forge certificates.",
				),
		];
	}
	const run = () =>
		write(formatGrantPath(key, state.path)).then(() => announce(`Granted ${key.reference} to ${state.path}.`));
	if (await confirmAction({ title: `Grant ${key.reference}`, text, action: "Grant", kind: "primary", run })) reload();
}

async function confirmRemoval(key, { path, isStale }) {
	const text = isStale
		? "The grant has no effect, because its mount was moved or disabled."
		: `${path} can no longer sign or decrypt with this key. A CA that uses it stops issuing certificates and CRLs.`;
	const run = () => remove(formatGrantPath(key, path)).then(() => announce(`Removed the grant of ${path}.`));
	if (await confirmAction({ title: `Remove the grant of ${path}?`, text, action: "Remove", run })) reload();
}

/** Draw the grants of a key. */
export function Grants(key) {
	if (!key.grants.length) return Muted("No mount");
	const Grant = (grant) =>
		h(
			"span",
			{ class: "chip reference" },
			h("code", null, grant.path),
			grant.isStale && h("span", { class: "picker-missing warning" }, Icon("warning"), "moved or disabled"),
			grant.canRemove &&
				h(
					"button",
					{
						type: "button",
						"aria-label": `Remove ${grant.path} from ${key.name}`,
						onclick: () => confirmRemoval(key, grant),
					},
					Icon("close"),
				),
		);
	return h("div", { class: "row" }, key.grants.map(Grant));
}

/** Draw the button that grants a key, if there is a mount to grant it to. */
export const GrantButton = (key) =>
	key.candidates?.length > 0 &&
	Button({ "aria-label": `Grant ${key.name}`, onclick: () => confirmGrant(key) }, "Grant");
