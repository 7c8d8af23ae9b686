// Who is logged in. Tabs share the token over a BroadcastChannel, and each keeps it for a reload.
// See docs/design/structure.md#the-web-ui.
// A root token is neither shared nor kept: every script of the origin can listen on the channel.

import { events, getToken, read, send, setToken } from "./api.js";
import { resetConcurrency } from "./concurrency.js";
import { redraw } from "./render.js";
import { currentNamespace, link, setNamespace } from "./router.js";
import { preferences, tabState } from "./storage.js";

/**
 * `token` is the result of lookup-self, `seal` the node's seal status, and `notice` says why a session ended.
 * While `isScreenPinned`, a change does not replace the screen, which shows keys that exist nowhere else.
 */
export const session = { token: null, expiresAt: 0, isOwned: false, seal: null, notice: "", isScreenPinned: false };
/** Emits `change` after a login, a logout, a seal and an unseal, and also `logout` when a session ends. */
export const sessionEvents = new EventTarget();

const channel = new BroadcastChannel("strongroom-session");
const CHECK_INTERVAL_MS = 5000;
const VERIFY_INTERVAL_MS = 15_000; // how long an idle tab shows what it has loaded after its token is revoked
const REVOKED = "Your token has expired or was revoked.";
let wasActive = false;
/** The check of the token that the latest denial has started. */
let verification = Promise.resolve();
/** @type {() => {isDirty: () => boolean, draft?: object} | null} */
let getPage = () => null;
/** The edit that an expired login interrupted. It stays in memory only, and only the same person gets it back. */
let interrupted = null;

export const isSealed = () => Boolean(session.seal?.sealed);
const notify = () => sessionEvents.dispatchEvent(new Event("change"));
const writeSelf = (verb) => send({ method: "POST", path: `auth/token/${verb}-self`, namespace: "" });
const isRoot = () => session.token.policies.includes("root");
const identifyUser = () => session.token.entity_id || session.token.accessor;
const forgetPage = () => history.replaceState(null, "", link(""));
const share = () => isRoot() || channel.postMessage({ type: "login", token: getToken(), isOwned: session.isOwned });

async function lookUp(token) {
	const { data } = await send({ method: "GET", path: "auth/token/lookup-self", token });
	delete data.id;
	return { token: data, expiresAt: data.expire_time ? Date.now() + data.ttl * 1000 : 0 };
}

async function adopt(token, isOwned) {
	Object.assign(session, await lookUp(token), { isOwned, notice: "" });
	setToken(token);
	resetConcurrency(session.token);
	const user = identifyUser();
	tabState.save("login", isRoot() ? null : { token, isOwned, user, logoutCount: preferences.load("logoutCount") });
	if (interrupted?.user !== user) interrupted = null;
	if (history.state?.user && history.state.user !== user) forgetPage();
	const home = session.token.namespace_path ?? ""; // a token is valid only there and below
	if (!`${currentNamespace()}/`.startsWith(home)) setNamespace(home.slice(0, -1));
	notify();
}

/** Resume the login from before a reload, unless the user has logged out since, perhaps in another tab. */
async function resumeLogin() {
	const login = tabState.load("login");
	if (!login) return;
	if (login.logoutCount !== preferences.load("logoutCount")) return clear("", login.user);
	// After any other error, such as during a failover, the next reload tries again.
	await adopt(login.token, login.isOwned).catch(({ status }) => status === 403 && clear(REVOKED, login.user));
}

/** End the session. The address stays, so that `user` can continue on the page; anyone else starts at Home. */
function clear(notice, user = session.token && identifyUser()) {
	if (user) history.replaceState({ user }, "");
	setToken("");
	resetConcurrency(null);
	getPage = () => null;
	tabState.save("login", null);
	tabState.save("recent", null);
	sessionEvents.dispatchEvent(new Event("logout"));
	Object.assign(session, { token: null, expiresAt: 0, notice });
	notify();
}

/** End the session without a request, because the server has discarded its token and cannot confirm that. */
export const discardSession = () => clear("");

/** Tell the session how to find the current page. If the login expires, a page's `draft` is kept for `takeDraft`. */
export const watchPage = (/** @type {typeof getPage} */ findPage) => (getPage = findPage);

/** Return the draft that this page had when the login expired, once. */
export function takeDraft() {
	const draft = interrupted?.route === location.hash ? interrupted.draft : null;
	interrupted = null;
	return draft;
}

function clearAfterExpiry(reason) {
	const page = getPage();
	if (!page?.isDirty()) return clear(reason);
	const user = session.token.entity_id;
	interrupted = user && page.draft ? { user, route: location.hash, draft: page.draft } : null;
	clear(`${reason} Your changes were not saved.${interrupted ? " Log in again in this tab to continue them." : ""}`);
}

/** End the session in all tabs that share the token, if the server no longer accepts it. */
async function verifyToken() {
	const token = getToken();
	const status = await lookUp(token).then(
		() => 200,
		(error) => error.status,
	);
	if (status !== 403 || token !== getToken()) return;
	channel.postMessage({ type: "revoked", accessor: session.token.accessor });
	clearAfterExpiry(REVOKED);
}

/** If the session has ended, as with a token's last use, add `text` to the login page's notice. Anyone can read that. */
export async function reportIfLoggedOut(/** @type {string} */ text) {
	await verification;
	if (session.token) return;
	session.notice = `${session.notice} ${text}`.trim();
	redraw();
}

// A lookup would spend one of a token's limited uses. With a root token, the top bar's polling notices a revocation.
function verifyIdleToken() {
	if (session.token && !document.hidden && !isSealed() && !session.token.num_uses && !isRoot()) verifyToken();
}

function clearAfterLogout(notice) {
	interrupted = null;
	if (session.token) forgetPage();
	clear(notice);
}

/** Log in all tabs, or only this one with a root token. `isOwned` means that the UI created the token, and therefore renews and revokes it. */
export async function logIn(token, { isOwned }) {
	await adopt(token, isOwned);
	share();
}

/** Log out all tabs. */
export async function logOut() {
	let notice = "";
	if (session.isOwned) {
		await writeSelf("revoke").catch((error) => (notice = `The token was not revoked: ${error.message}`));
	}
	preferences.save("logoutCount", preferences.load("logoutCount") + 1);
	channel.postMessage({ type: "logout" });
	clearAfterLogout(notice);
}

export async function renew() {
	const { auth } = await writeSelf("renew");
	session.expiresAt = Date.now() + auth.lease_duration * 1000;
	channel.postMessage({ type: "renewed", accessor: session.token.accessor, expiresAt: session.expiresAt });
}

/** Read the seal status, and switch to or from the unseal page if it changed. */
export async function refreshSeal() {
	const wasSealed = isSealed();
	session.seal = await read("sys/seal-status");
	if (wasSealed !== isSealed()) notify();
	return session.seal;
}

// Only a user's activity extends a session, so that an abandoned tab expires.
function checkExpiry() {
	if (!session.expiresAt) return;
	const remaining = (session.expiresAt - Date.now()) / 1000;
	if (remaining <= 0) return clearAfterExpiry("Your token has expired.");
	if (wasActive && session.isOwned && session.token.renewable && remaining < session.token.creation_ttl / 2) {
		renew().catch(() => {}); // retried after the next activity
	}
	wasActive = false;
	redraw();
}

/** Resume or request the login, and watch the session. Resolves once the seal status and a resumed login are known. */
export function startSession() {
	channel.onmessage = ({ data }) => {
		if (data.type === "hello" && session.token) share();
		if (data.type === "login" && data.token !== getToken()) adopt(data.token, data.isOwned).catch(() => {});
		if (data.type === "renewed" && session.token && data.accessor === session.token.accessor)
			session.expiresAt = data.expiresAt;
		if (data.type === "revoked" && data.accessor === session.token?.accessor) verifyToken();
		if (data.type === "logout") clearAfterLogout("");
	};
	channel.postMessage({ type: "hello" });
	events.addEventListener("error", (/** @type {CustomEvent} */ { detail: error }) => {
		if (error.status === 503 && /sealed/.test(error.message)) refreshSeal().catch(() => {});
		// A revoked token and a missing capability get the same response.
		if (error.status === 403 && session.token) verification = verifyToken();
	});
	for (const type of ["keydown", "pointerdown"]) addEventListener(type, () => (wasActive = true));
	setInterval(checkExpiry, CHECK_INTERVAL_MS);
	setInterval(verifyIdleToken, VERIFY_INTERVAL_MS);
	document.addEventListener("visibilitychange", verifyIdleToken);
	return Promise.all([resumeLogin(), refreshSeal().catch(() => {})]); // the login reports an unreachable server
}
