// The notice that sync is paused for the whole cluster.

import { loadCapabilities, write } from "../../api.js";
import { hasEndpoint } from "../../catalog.js";
import { Button, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";
import { readPreview } from "../preview.js";

const CONFIG = "sys/sync/config";

async function resume() {
	const text = "The queued changes of all namespaces are sent to their destinations.";
	const run = () => write(CONFIG, { disabled: false });
	if (await confirmAction({ title: "Resume sync?", text, action: "Resume", kind: "primary", run })) reload();
}

/** Return the notice, or null if sync is running or the token cannot tell. */
export async function loadPauseNotice() {
	const can = await loadCapabilities([CONFIG]);
	if (!hasEndpoint(CONFIG) || !(await readPreview(can, CONFIG, null))?.disabled) return null;
	return h(
		"div",
		{ class: "sync-paused" },
		Notice("warning", "Sync is paused for the whole cluster. Changes stay queued."),
		can(CONFIG, "update") && Button({ onclick: resume }, "Resume"),
	);
}
