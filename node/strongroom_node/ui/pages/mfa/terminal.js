// The page that signs a challenge for the CLI. It needs no login.
//
// Anyone can send a link to this page. The assertion therefore goes only to this computer's loopback address, and in
// a form's body: in the page or in a URL, the sender could ask the user to copy it.

import { Button, focus, Notice, Standalone } from "../../components/basics.js";
import { decodeJSON, signChallenge } from "../../passkey.js";
import { h } from "../../render.js";
import { currentRoute } from "../../router.js";

const PORT_MAX = 65535;
const PURPOSES = new Map([
	["login", "log in"],
	["approval", "approve a request"],
	["request", "send a request"],
]);

function parseLink() {
	const { port, state, purpose, origin, challenge } = currentRoute().query;
	if (!/^[1-9]\d*$/.test(port) || Number(port) > PORT_MAX || !state || !PURPOSES.has(purpose)) return null;
	try {
		const options = decodeJSON(challenge);
		return { port, state, purpose, origin, challenge: { options, allowed_origins: [location.origin] } };
	} catch {
		return null;
	}
}

// This only warns early. A false server can rewrite the link, so the CLI checks the origin that the browser signed.
function findLinkError(link) {
	if (!link) return "It is incomplete. Copy all of it from your terminal.";
	if (!link.origin) return "Your CLI is too old to use a passkey safely. Upgrade it, and run the command again.";
	if (link.origin === location.origin) return "";
	return `Your command contacted another server, which may be impersonating this one. Set VAULT_ADDR to ${location.origin}.`;
}

function postToTerminal({ port, state }, fields) {
	const action = `http://127.0.0.1:${port}/passkey/callback`;
	const form = Object.assign(document.createElement("form"), { method: "POST", action, hidden: true });
	for (const [name, value] of Object.entries({ state, ...fields }))
		form.append(Object.assign(document.createElement("input"), { name, value }));
	document.body.append(form);
	form.submit();
	form.remove();
}

/** Return the view of the link in the address bar. */
export function openTerminalRequest() {
	const link = parseLink();
	const state = { error: "", isBusy: false };
	document.title = "Confirm with a passkey · Strongroom";
	const linkError = findLinkError(link);
	if (linkError) return () => Standalone("This link does not work", Notice("warning", linkError));
	async function sign() {
		Object.assign(state, { isBusy: true, error: "" });
		try {
			// Never name this field `assertion`: the CLI of 0.5.0 would send it on to any server.
			postToTerminal(link, { credential: await signChallenge(link.challenge) });
		} catch (error) {
			state.error = error.message;
		}
		state.isBusy = false;
	}
	return () =>
		Standalone(
			"Confirm with a passkey",
			h("p", null, `A command in your terminal wants to ${PURPOSES.get(link.purpose)} as you.`),
			h("p", { class: "muted" }, "Continue only if you have just run it. If someone sent you this link, cancel."),
			state.error && Notice("danger", state.error),
			Button({ kind: "primary", busy: state.isBusy, onclick: sign, oncreate: focus }, "Verify with passkey"),
			Button({ onclick: () => postToTerminal(link, { error: "canceled" }) }, "Cancel"),
		);
}
