// What a secondary site shows in place of the login.

import { Button, Standalone } from "../../components/basics.js";
import { closeDialog, DialogLayer } from "../../components/dialog.js";
import { watchStatus } from "../../components/live_status.js";
import { clearStatus, StatusRegion } from "../../components/status.js";
import { h } from "../../render.js";
import { formatRoute } from "../../router.js";
import { isSealed, logIn, logOut, refreshSeal, session } from "../../session.js";
import { openLogin } from "../login.js";
import { POLL_INTERVAL_MS, readStatus } from "./replication.js";
import { readHealth, SITES } from "./role.js";
import { createSecondaryPanel, findOwnToken } from "./secondary.js";
import { switchScreen } from "./switchover.js";

const ROLE_POLL_INTERVAL_MS = 200;
const ROLE_POLLS_MAX = 50;

async function load(state, signal) {
	state.health = await readHealth();
	if (state.health.sealed && !isSealed()) await refreshSeal();
	if (state.health.replication_dr_mode === "secondary") state.status = await readStatus(signal);
	else if (!state.isEntering && !signal.aborted) switchScreen();
}

/** Log in to the new primary with the token that has promoted it, and show the loss report. */
async function enterSite(state, token) {
	state.isEntering = true;
	history.replaceState(null, "", formatRoute(SITES));
	// A standby learns of the promotion a moment after the active node.
	for (let count = 0; count < ROLE_POLLS_MAX; count++) {
		if ((await readHealth().catch(() => null))?.replication_dr_mode === "primary") break;
		await new Promise((resolve) => setTimeout(resolve, ROLE_POLL_INTERVAL_MS));
	}
	await logIn(token, { isOwned: session.isOwned && token === findOwnToken() }).catch(() => {
		session.notice = "This site is now the primary."; // a DR operation token ends with the promotion
		switchScreen();
	});
}

/** Return the view of the screen, which lives until `signal` aborts. */
export async function openSecondary(signal) {
	const state = { health: null, status: null, login: null, isEntering: false };
	const Panel = createSecondaryPanel((token) => enterSite(state, token));
	const live = watchStatus(
		signal,
		() => load(state, signal),
		() => POLL_INTERVAL_MS,
	);
	signal.addEventListener("abort", () => {
		closeDialog();
		clearStatus();
	});
	document.title = "Secondary site · Strongroom";
	await live.refresh();
	const Footer = () =>
		h(
			"div",
			{ class: "actions" },
			state.health?.performance_standby &&
				Button(
					{ onclick: () => (state.login = openLogin("This secondary serves reads. Log in with a token.")) },
					"Log in to read",
				),
			findOwnToken() && Button({ kind: "quiet", icon: "logout", onclick: logOut }, "Log out"),
		);
	return () =>
		state.login?.() ?? [
			Standalone(
				"This site is a secondary",
				h("p", { class: "muted sites-screen" }, h("code", null, location.host)),
				live.view(state.status?.mode === "secondary" && Panel(state.status)),
				(state.health?.performance_standby || findOwnToken()) && Footer(),
			),
			StatusRegion(),
			DialogLayer(),
		];
}
