// The schedules of automatic snapshots: their latest results, and the form that adds or changes one.

import { list, read, remove, write } from "../../api.js";
import { Badge, Button, Muted } from "../../components/basics.js";
import { confirmAction, openDialog } from "../../components/dialog.js";
import { createDuration } from "../../components/duration.js";
import { JobForm, PATH_SEGMENT, TextField } from "../../components/job_form.js";
import { Empty, Section, Time } from "../../components/page.js";
import { announce } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { formatSpan, formatTimesIn, pluralize } from "../../format.js";
import { createRebase, selectChanges } from "../../merge.js";
import { h } from "../../render.js";
import { CheckboxField, collectStorage, loadStorage, StorageFields } from "./storage.js";

export const CONFIG = "sys/storage/raft/snapshot-auto/config/";
export const STATUS = "sys/storage/raft/snapshot-auto/status/";
/** Stands for any name when the capabilities are looked up. */
export const NEW_SCHEDULE = `${CONFIG}daily`;
const DEFAULTS = { interval: 86_400, retain: 7, storage_type: "local", path_prefix: "" };

const TIMING_FIELDS = ["interval", "retain", "archive_log"];
const CHECK_MS = 60_000; // the server lists the backups within this time after a snapshot
/** The tone and the title of each `result` of a status. */
const RESULTS = {
	good: ["ok", "Verified"],
	warning: ["warning", "Needs attention"],
	unknown: ["warning", "Not confirmed"],
	bad: ["danger", "Not recoverable"],
};

/** Return whether a schedule's status is about to change: a snapshot is being saved, verified or listed. */
export const isPending = ({ status }) =>
	Boolean(
		status &&
			(status.snapshot_start ||
				(!status.last_snapshot_error && !status.verified_result) ||
				(status.result === "unknown" && Date.now() - Date.parse(status.last_snapshot_end) < CHECK_MS)),
	);

export const isRecoverable = ({ result }) => result === "good" || result === "warning";

/** Draw the server's verdict, which `operator backup status` prints too. */
export function Verdict({ result }) {
	const [tone, title] = RESULTS[result] ?? RESULTS.unknown;
	return Badge(tone, title);
}

function Result({ status }) {
	if (!status) return Muted("Your token may not read the status.");
	return [
		Verdict(status),
		status.snapshot_start && [" ", Badge("info", "Saving")],
		status.recovery_checked_time && h("p", { class: "help" }, "Checked ", Time(status.recovery_checked_time)),
		status.problems.map((problem) => h("p", { class: "help" }, formatTimesIn(problem))),
	];
}

function editSchedule(state, schedule) {
	const config = schedule?.config ?? DEFAULTS;
	const form = {
		...loadStorage(config),
		name: schedule?.name ?? (state.schedules.length ? "" : "daily"),
		retain: String(config.retain),
	};
	const interval = createDuration({ id: "interval", label: "Interval", value: config.interval, required: true });
	const rebase = createRebase({
		name: form.name,
		base: config,
		read: () => read(CONFIG + schedule.name),
		fields: [{ name: "retain", label: "Snapshots to retain" }],
	});
	async function rebaseEdit(edited) {
		const { changes, current } = await rebase(selectChanges(config, edited));
		// The other fields of a destination mean nothing for another type.
		if (
			current.storage_type !== config.storage_type &&
			Object.keys(changes).some((key) => !TIMING_FIELDS.includes(key))
		)
			throw new Error(`${schedule.name} got another storage in the meantime. Open this form again.`);
		return changes;
	}
	async function submit(close) {
		const name = form.name.trim();
		const edited = {
			interval: interval.seconds || interval.value,
			retain: Number(form.retain),
			archive_log: Boolean(form.archive_log),
			...collectStorage(form, schedule?.config),
		};
		if (!schedule && (await list(CONFIG)).keys.includes(name))
			throw new Error(`A schedule named ${name} already exists.`);
		const body = schedule ? await rebaseEdit(edited).finally(state.refresh) : edited;
		if (!Object.keys(body).length) return close();
		await write(CONFIG + name, body);
		await state.refresh();
		close();
		announce(schedule ? `Saved the schedule ${name}.` : `Added the schedule ${name}. Its first snapshot starts now.`);
	}
	const describeRetention = () =>
		schedule && Number(form.retain) < config.retain
			? `The next snapshot deletes up to ${pluralize(config.retain - Number(form.retain), "more snapshot")} than before.`
			: "Older ones are deleted.";
	openDialog(schedule ? `Edit the schedule ${schedule.name}` : "Add a schedule", (close) =>
		JobForm(
			{ state: form, action: "Save schedule", submit: () => submit(close) },
			!schedule && TextField(form, "name", "Name", PATH_SEGMENT),
			interval.view(),
			TextField(form, "retain", "Snapshots to retain", {
				type: "number",
				min: 1,
				required: true,
				help: describeRetention(),
			}),
			StorageFields(form, schedule?.config),
			CheckboxField(form, "archive_log", "Archive the log", "Allows recovery to seconds before a disaster."),
		),
	);
}

const deleteSchedule = (state, { name }) =>
	confirmAction({
		title: `Delete the schedule ${name}?`,
		text: "It saves no further snapshots. Its existing ones are not deleted.",
		action: "Delete",
		run: () => remove(CONFIG + name).then(state.refresh),
	});

function Actions(state, schedule) {
	const Action = (capability, icon, verb, run) =>
		state.can(CONFIG + schedule.name, capability, "sudo") &&
		Button({ kind: "quiet", icon, label: `${verb} ${schedule.name}`, onclick: () => run(state, schedule) });
	return h(
		"div",
		{ class: "actions backups-actions" },
		schedule.config && Action("update", "edit", "Edit", editSchedule),
		Action("delete", "trash", "Delete", deleteSchedule),
	);
}

export const AddButton = (state) =>
	state.can(NEW_SCHEDULE, "update", "sudo") &&
	Button({ kind: "primary", icon: "plus", onclick: () => editSchedule(state) }, "Add a schedule");

const Name = ({ name, config }) => [
	h("strong", null, name),
	config &&
		h(
			"p",
			{ class: "help" },
			`Every ${formatSpan(config.interval).replace(/^1 (?=\w+$)/, "")}, retaining ${config.retain}`,
		),
];

const Latest = ({ status }) =>
	status?.last_snapshot_end
		? [Time(status.last_snapshot_end), h("p", { class: "help" }, status.last_snapshot_url.replace("file://", ""))]
		: "–";

export function Schedules(state) {
	if (!state.schedules.length) {
		const text =
			"A schedule saves snapshots in a bucket or on the active node, and verifies that each one can be restored.";
		return Empty({ icon: "archive", title: "No snapshots are scheduled", text, action: AddButton(state) });
	}
	return Section(
		{ title: "Schedules" },
		Table({
			label: "Schedules",
			rows: state.schedules,
			key: ({ name }) => name,
			columns: [
				{ title: "Schedule", class: "backups-name", cell: Name },
				{ title: "Result", class: "backups-result", cell: Result },
				{ title: "Last snapshot", cell: Latest },
				{
					title: "Next",
					class: "backups-next",
					cell: ({ status }) => (status?.next_snapshot_start ? Time(status.next_snapshot_start) : "–"),
				},
				{ title: "Actions", class: "end", cell: (schedule) => Actions(state, schedule) },
			],
		}),
		state.schedules.some(({ config }) => config?.storage_type === "local") &&
			h(
				"p",
				{ class: "help" },
				"Each local file is on the node that was active at the time. Copy the files off every node.",
			),
	);
}
