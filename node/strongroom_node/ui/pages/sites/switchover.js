// The primary's half of a switchover. A page cannot call another site, so the user promotes the secondary on its own page.

import { getToken, loadCapabilities, write } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { openDialog } from "../../components/dialog.js";
import { JobForm } from "../../components/job_form.js";
import { copyText } from "../../components/status.js";
import { Steps } from "../../components/steps.js";
import { h, redraw } from "../../render.js";
import { session, sessionEvents } from "../../session.js";
import { DR, isConnected, readStatus, SWITCHOVER_STEPS } from "./replication.js";

export const CATCH_UP_MS_MAX = 10_000; // as in `replication switchover`: a larger lag would interrupt writes for long
const CHECK_INTERVAL_MS = 250;
const TOKEN_LIFETIME_MS_MIN = 300_000; // a demoted site cannot renew a token
const PROMOTE = `${DR}secondary/promote`;

/** Show the screen that fits the site's new role (see app.js). */
export const switchScreen = () => sessionEvents.dispatchEvent(new Event("change"));

/** The site that the user has chosen to promote, for the screen of the demoted site. */
export const switchover = { target: null };

/** Throw unless the secondary soon has everything that the primary has now. */
async function requireCurrent(name) {
	const deadline = Date.now() + CATCH_UP_MS_MAX;
	let index;
	do {
		const status = await readStatus();
		const link = status.secondaries?.find((other) => other.node_id === name);
		index ??= status.last_wal;
		if (isConnected(link) && link.last_remote_wal >= index) return;
		await new Promise((resolve) => setTimeout(resolve, CHECK_INTERVAL_MS));
	} while (Date.now() < deadline);
	throw new Error(`${name} has not caught up within ${CATCH_UP_MS_MAX / 1000} seconds. Nothing was changed.`);
}

// After the demotion no site accepts logins, so the user may have no way to get another token.
async function requireUsableToken() {
	if (!(await loadCapabilities([PROMOTE]))(PROMOTE, "update"))
		throw new Error(`Your token may not update ${PROMOTE}, so it could not finish. Nothing was changed.`);
	if (session.expiresAt && session.expiresAt - Date.now() < TOKEN_LIFETIME_MS_MIN)
		throw new Error("Your token expires within five minutes. Renew it, or log in again. Nothing was changed.");
}

/** Show the plan, and demote this site if the secondary of `link` can take over. */
export function switchOver(link) {
	const name = link.node_id;
	const form = { step: 0, isBusy: false };
	let isOpen = true;
	async function submit() {
		form.step = 0;
		await requireUsableToken();
		await requireCurrent(name);
		if (!isOpen) return; // cancelled during the check
		form.step = 1;
		redraw();
		switchover.target = link;
		await write(`${DR}primary/demote`);
		switchScreen();
	}
	const copyButton = Button({ icon: "copy", onclick: () => copyText(getToken(), "your token") }, "Copy my token");
	openDialog(`Switch over to ${name}`, () =>
		JobForm(
			{ state: form, action: "Demote this site", kind: "danger", submit, others: copyButton },
			Steps(SWITCHOVER_STEPS, form.step),
			h(
				"p",
				null,
				`Once ${name} has caught up, this site stops accepting writes. You then promote ${name} on its own page, `,
				"with your token, and this site follows it. No write is lost.",
			),
			Notice("warning", "Writes and logins fail at both sites until the promotion."),
			link.last_error && Notice("warning", `The last request to ${name} failed: ${link.last_error}`),
		),
	).then(() => (isOpen = false));
}
