// The entry point: show the login, and load the rest of the UI only afterwards.

import { events } from "./api.js";
import { waitForJobs } from "./jobs.js";
import { openLogin } from "./pages/login.js";
import { captureInvitation } from "./pages/mfa/invitation.js";
import { needsSecondaryScreen } from "./pages/sites/role.js";
import { mount, redraw } from "./render.js";
import { followLoginRedirect, formatRoute, setNamespace, translateVaultPath } from "./router.js";
import { isSealed, session, sessionEvents, startSession } from "./session.js";
import { restoreTheme } from "./theme.js";
import { dismissWarnings } from "./warnings.js";

followLoginRedirect();
const vaultPath = location.pathname.match(/^\/ui\/vault\/(.*)/)?.[1];
const [, issuerNamespace, provider] =
	vaultPath?.match(/^(?:(.+)\/)?identity\/oidc\/provider\/([^/]+)\/authorize$/) ?? [];
let view = () => null;
let hadSession = false;
let controller = new AbortController();

async function openScreen(signal) {
	if (vaultPath?.endsWith("/oidc/callback")) return (await import("./pages/oidc.js")).openCallback();
	if (vaultPath === "share") return (await import("./pages/share/receive.js")).openReceive(signal);
	if (vaultPath === "passkey") return (await import("./pages/mfa/terminal.js")).openTerminalRequest();
	if (provider && !isSealed())
		return (await import("./pages/oidc.js")).openAuthorize(provider, decodeURI(issuerNamespace ?? ""), signal);
	if (!isSealed() && (await needsSecondaryScreen()))
		return (await import("./pages/sites/screen.js")).openSecondary(signal);
	if (!session.token && !isSealed()) return openLogin();
	return (await import("./shell.js")).openShell(signal);
}

async function switchScreen() {
	if (session.isScreenPinned) return;
	controller.abort();
	const { signal } = (controller = new AbortController());
	// The previous session's page must not stay visible while the next screen loads.
	if (hadSession) view = () => null;
	hadSession = Boolean(session.token);
	redraw();
	await waitForJobs();
	const opened = await openScreen(signal);
	if (!signal.aborted) view = opened;
	redraw();
}

restoreTheme();
// The next change may be the one that corrects what the warnings say.
addEventListener("submit", dismissWarnings, { capture: true });
if (vaultPath?.endsWith("/oidc/callback")) {
	switchScreen();
} else if (vaultPath === "share" || vaultPath === "passkey") {
	addEventListener("hashchange", switchScreen); // another link in the same tab
	switchScreen();
} else {
	if (vaultPath !== undefined && !provider) {
		const { namespace, version, with: method } = Object.fromEntries(new URLSearchParams(location.search));
		const route = formatRoute(translateVaultPath(vaultPath), { namespace, version, with: method });
		history.replaceState(null, "", `/ui/${route}`);
	}
	if (issuerNamespace) setNamespace(decodeURI(issuerNamespace));
	captureInvitation();
	addEventListener("hashchange", () => {
		captureInvitation();
		if (!session.token) redraw();
	});
	events.addEventListener("error", async (/** @type {CustomEvent} */ { detail: error }) => {
		if (/DR secondary mode/.test(error.message) && (await needsSecondaryScreen())) switchScreen();
	});
	startSession().then(() => {
		// A resumed login is a change too, and an earlier listener would load the screen twice.
		sessionEvents.addEventListener("change", switchScreen);
		switchScreen();
	});
}
mount(() => view(), document.getElementById("app"));
