// Both sides of OIDC in the browser: logging in at another provider, and the login page of our own provider.

import { send } from "../api.js";
import { Button, Notice, Standalone } from "../components/basics.js";
import { h } from "../render.js";
import { encodePath } from "../router.js";
import { session, sessionEvents } from "../session.js";
import { openLogin } from "./login.js";

// A provider's Cross-Origin-Opener-Policy can sever `window.opener`, but not a channel.
const CHANNEL = "strongroom-oidc";
const LOGIN_TIMEOUT_MS = 600_000; // the lifetime of the server's state
const OTHER_TAB_WAIT_MS = 500;
// The server returns these only after it has validated redirect_uri. Redirecting on others would be an open redirect.
const REDIRECTED_ERRORS = [
	"access_denied",
	"unsupported_response_type",
	"request_not_supported",
	"request_uri_not_supported",
];

const readQuery = () => Object.fromEntries(new URLSearchParams(location.search));
const isWebURL = (url) => /^https?:/.test(url);

function awaitCallback(state, signal) {
	const channel = new BroadcastChannel(CHANNEL);
	return new Promise((resolve, reject) => {
		channel.onmessage = ({ data }) => data.state === state && resolve(data);
		AbortSignal.any([signal, AbortSignal.timeout(LOGIN_TIMEOUT_MS)]).onabort = () =>
			reject(new Error("The login was not completed."));
	}).finally(() => channel.close());
}

export const formatRedirectURI = (mount) => `${location.origin}/ui/vault/auth/${encodePath(mount)}/oidc/callback`;

/**
 * Let the user log in at the provider in `popup`, and return the fields of the callback request. `signal` cancels it.
 * The error for a rejection has the provider's code in `oauthError`.
 */
export async function authorizeInPopup(popup, mount, role, signal) {
	if (!popup) throw new Error("The browser blocked the login window. Allow popups for this site.");
	try {
		const nonce = Array.from(crypto.getRandomValues(new Uint8Array(20)), (byte) =>
			byte.toString(16).padStart(2, "0"),
		).join("");
		const redirect = formatRedirectURI(mount);
		const body = { role, redirect_uri: redirect, client_nonce: nonce };
		const { auth_url: url, poll_interval } = (
			await send({ method: "POST", path: `auth/${mount}/oidc/auth_url`, body, token: "" })
		).data;
		if (poll_interval) throw new Error("The web UI needs a role with callback_mode=client.");
		if (!isWebURL(url)) throw new Error(`The role does not exist, or its allowed_redirect_uris lacks ${redirect}`);
		if (url.includes("response_mode=form_post"))
			throw new Error("The web UI cannot use a role with oidc_response_mode=form_post.");
		popup.opener = null; // or the provider could navigate this tab
		popup.location = url;
		const { state, code, error, error_description } = await awaitCallback(
			new URL(url).searchParams.get("state"),
			signal,
		);
		if (!error) return { state, code, client_nonce: nonce };
		const message = `The provider rejected the login: ${error_description ?? error}`;
		throw Object.assign(new Error(message), { oauthError: error });
	} finally {
		popup.close();
	}
}

/** Run the authorization code flow in `popup`, and return the `auth` of the response. `signal` cancels it. */
export async function logInWithOIDC(popup, mount, role, signal) {
	const query = await authorizeInPopup(popup, mount, role, signal);
	return (await send({ method: "GET", path: `auth/${mount}/oidc/callback`, query, token: "" })).auth;
}

/** In the popup: pass the provider's response to the tab that started the login. */
export function openCallback() {
	new BroadcastChannel(CHANNEL).postMessage(readQuery());
	history.replaceState(null, "", location.pathname);
	close();
	return () =>
		Standalone(
			"Almost done",
			h("p", null, "You can close this window. The login continues in the tab where you started it."),
		);
}

function redirect(query, parameters) {
	const url = new URL(query.redirect_uri);
	for (const [name, value] of Object.entries({ ...parameters, state: query.state }))
		if (value) url.searchParams.set(name, value);
	location.replace(url);
	return () => Standalone("Logged in", h("p", null, "Returning to the application…"));
}

const openedAt = Date.now();

/** Log the user in, request an authorization code from our provider, and redirect to the client with it. */
export async function openAuthorize(provider, namespace, signal) {
	const query = readQuery();
	const prompts = query.prompt?.split(" ") ?? [];
	if (!session.token && Date.now() - openedAt < OTHER_TAB_WAIT_MS) {
		await new Promise((resolve) => {
			setTimeout(resolve, OTHER_TAB_WAIT_MS);
			sessionEvents.addEventListener("change", resolve, { once: true });
		});
	}
	if (signal.aborted) return null;
	// Without a token the server validates nothing, so not even prompt=none may redirect.
	if (!session.token) return openLogin("An application asks you to log in with Strongroom.");
	try {
		const { prompt, ...body } = query;
		// The server then accepts only a token that was created after this page opened.
		if (prompts.includes("login")) body.max_age = String(Math.ceil((Date.now() - openedAt) / 1000) + 1);
		const { code } = await send({
			method: "POST",
			path: `identity/oidc/provider/${decodeURIComponent(provider)}/authorize`,
			body,
			namespace,
		});
		return redirect(query, { code });
	} catch (failure) {
		const { error, error_description } = failure.body ?? {};
		if (error === "max_age_violation") {
			return prompts.includes("none")
				? redirect(query, { error: "login_required" })
				: openLogin("The application requires a new login.");
		}
		if (REDIRECTED_ERRORS.includes(error)) return redirect(query, { error, error_description });
		return () =>
			Standalone("Login failed", Notice("danger", failure.message), Button({ href: "/ui/" }, "Open Strongroom"));
	}
}
