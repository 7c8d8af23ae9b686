// Back up everything that has been written so far, as `operator backup now` does.

import { write } from "../../api.js";
import { Button } from "../../components/basics.js";
import { announce, reportErrors } from "../../components/status.js";
import { RECOVERY_DRILL } from "./recovery.js";
import { isRecoverable } from "./schedules.js";
import { SNAPSHOT } from "./snapshot_file.js";

export const MARKER = `${RECOVERY_DRILL}/marker`;
const POLL_INTERVAL_MS = 1000;
const WAIT_MS = 120_000; // the CLI's default

const listArchives = ({ schedules }) => schedules.filter(({ config, status }) => config?.archive_log && status);

/** Write a marker, and wait until each log archive has it, and thus every earlier write. */
async function updateArchives(state, signal) {
	const { index } = (await write(MARKER)).data;
	const names = listArchives(state).map(({ name }) => name);
	const findStatus = (name) => listArchives(state).find((schedule) => schedule.name === name)?.status;
	const isDone = (status) => !state.live.error && status?.archived_index >= index && isRecoverable(status);
	const deadline = Date.now() + WAIT_MS;
	let behind = names;
	while (behind.length && Date.now() < deadline) {
		await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
		if (signal.aborted) return;
		await state.refresh();
		behind = names.filter((name) => !isDone(findStatus(name)));
	}
	if (behind.length) throw new Error(`The latest writes are not confirmed in ${behind.join(", ")}. See its result.`);
	announce(`Every write up to now is archived by ${names.join(", ")}.`);
}

/** Return the view of the button. Without a log archive, it calls `saveFile`, which downloads a snapshot. */
export function createBackUpButton(state, saveFile, signal) {
	let isBusy = false;
	const canArchive = () => listArchives(state).length > 0 && state.can(MARKER, "update", "sudo");
	const onclick = reportErrors(() => {
		isBusy = true;
		return (canArchive() ? updateArchives(state, signal) : saveFile()).finally(() => (isBusy = false));
	});
	const describe = () => (canArchive() ? "Bring the log archives up to date" : "Download a snapshot, and verify it");
	return () =>
		(canArchive() || state.can(SNAPSHOT, "read")) &&
		Button({ icon: "archive", title: describe(), busy: isBusy, onclick }, "Back up now");
}
