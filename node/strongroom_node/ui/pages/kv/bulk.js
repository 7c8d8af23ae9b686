// Move, copy, delete or return several secrets and folders. Each action shows its plan first.

import { loadCapabilities, OWN_WARNINGS, read, remove, write } from "../../api.js";
import { Button, Field, focus, Notice } from "../../components/basics.js";
import { confirmAction, openDialog } from "../../components/dialog.js";
import { announce, offerUndo } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";
import { describeState, locate, walkFolder } from "./store.js";

const PLAN_ROWS_MAX = 100;
const DELETE_SECRETS_MAX = 1000; // one request each
const HOUR_MS = 3_600_000;

const sum = (rows, count) => rows.reduce((total, row) => total + count(row), 0);

function PlanTable(rows) {
	const columns = [
		{ title: "Path", cell: ({ path }) => h("code", null, path) },
		{ title: "Change", cell: ({ text, isProblem }) => h("span", { class: isProblem && "danger" }, text) },
	];
	return [
		Table({ label: "Plan", columns, rows, limit: PLAN_ROWS_MAX }),
		rows.length > PLAN_ROWS_MAX && h("p", { class: "muted" }, `And ${rows.length - PLAN_ROWS_MAX} more.`),
	];
}

// Run `task` on one item after the other. Each is its own transaction, so a failure says how far the action got.
async function runInOrder(items, task) {
	for (const [index, item] of items.entries()) {
		try {
			await task(item);
		} catch (error) {
			throw new Error(`${index} of ${items.length} done. Stopped at ${item.path}: ${error.message}`);
		}
	}
}

/**
 * Ask for one value, show `plan(value)`, and then call that plan's `run`, if it has one. Editing discards the plan.
 * @param {{title: string, action: string, field: any, value: string, plan: (value: string) => Promise<{view: () => any, run?: () => Promise<void>}>}} options
 */
async function confirmPlan({ title, action, field, value, plan }) {
	const state = { value, plan: null, error: "", isBusy: false, hasRun: false };
	async function submit(close) {
		if (state.isBusy) return;
		Object.assign(state, { isBusy: true, error: "" });
		const submitted = state.value;
		try {
			if (state.plan?.run) {
				state.hasRun = true;
				close(await state.plan.run());
			} else {
				const result = await plan(submitted);
				if (state.value === submitted) state.plan = result;
			}
		} catch (error) {
			Object.assign(state, { error: error.message, plan: null });
		}
		state.isBusy = false;
	}
	const oninput = (event) => Object.assign(state, { value: event.target.value, plan: null });
	await openDialog(title, (close) =>
		h(
			"form",
			{ onsubmit: () => submit(close) },
			Field({ ...field, id: "plan-value", required: true, value: state.value, oncreate: focus, oninput }),
			h("div", { class: "stack tight", "aria-live": "polite" }, state.plan?.view()),
			state.error && Notice("danger", state.error),
			h(
				"div",
				{ class: "actions" },
				Button({ kind: "primary", type: "submit", busy: state.isBusy }, state.plan?.run ? action : "Show plan"),
				Button({ onclick: () => close() }, "Cancel"),
			),
		),
	);
	if (state.hasRun) reload();
}

function describeReaders(plans) {
	if (plans.some(({ policies }) => !policies)) return ["Your token may not check which policies gain or lose access."];
	const byName = Map.groupBy(
		plans.flatMap(({ policies }) => policies),
		({ name }) => name,
	);
	return [...byName].flatMap(([name, rows]) => {
		const gains = sum(rows, (row) => row.gains);
		const losses = sum(rows, (row) => row.losses);
		return [
			losses > 0 && `Policy “${name}” will no longer be able to read ${pluralize(losses, "secret")}.`,
			gains > 0 && `Policy “${name}” will be able to read ${pluralize(gains, "more secret")}.`,
		].filter(Boolean);
	});
}

/** Move or copy the `items` of a folder with their history. A single item can also get a new name. */
export function confirmTransfer(folder, /** @type {any[]} */ items, { isCopy }) {
	const [verb, participle] = isCopy ? ["Copy", "Copied"] : ["Move", "Moved"];
	const isSingle = items.length === 1;
	async function plan(text) {
		const target = text.trim().replace(/^\//, "");
		const plans = [];
		for (const { path } of items) {
			const to = isSingle ? target : target.replace(/\/?$/, "/") + path.slice(folder.path.length);
			plans.push({ path, ...(await write("sys/move", { from: path, to, copy: isCopy, dry_run: true })).data });
		}
		const readers = describeReaders(plans);
		const describe = ({ to, secrets, versions }) =>
			`${verb} to ${to} (${pluralize(secrets, "secret")}, ${pluralize(versions, "version")})`;
		const view = () => [
			PlanTable(plans.map((row) => ({ path: row.path, text: describe(row) }))),
			readers.length
				? Notice("warning", readers.join("\n"))
				: h("p", { class: "muted" }, "No policy gains or loses access."),
		];
		async function run() {
			await runInOrder(plans, ({ from, to }) => write("sys/move", { from, to, copy: isCopy }));
			announce(
				`${participle} ${pluralize(
					sum(plans, (row) => row.secrets),
					"secret",
				)} to ${target}.`,
			);
		}
		return { view, run };
	}
	const field = {
		label: isSingle ? "New path" : "Destination folder",
		class: "mono",
		help: "In any KV version 2 mount. All versions go along, and nothing is overwritten.",
	};
	const title = `${verb} ${isSingle ? items[0].name : pluralize(items.length, "item")}`;
	return confirmPlan({ title, action: verb, field, value: isSingle ? items[0].path : folder.path, plan });
}

/** Format milliseconds for a `datetime-local` field. */
export const formatLocalTime = (/** @type {number} */ time) =>
	new Date(time - new Date(time).getTimezoneOffset() * 60_000).toISOString().slice(0, 19).replace(/:00$/, "");

/** Describe a change in a plan of `sys/undo`. */
export function describeChange({ restored_from: source, action, version, new_version: next }) {
	const actions = {
		roll_back: `write version ${version} again, as version ${next}`,
		undelete: `undelete version ${version}`,
		delete: `delete version ${version} (can be undeleted)`,
	};
	const steps = [source && `restore from the ${source}`, actions[action]].filter(Boolean).join(", then ");
	return steps.replace(/^./, (letter) => letter.toUpperCase());
}

/** Return secrets and folders to their state at a time that the user enters. */
export function confirmReturn(/** @type {{path: string}[]} */ items, value = formatLocalTime(Date.now() - HOUR_MS)) {
	async function plan(text) {
		const to = new Date(text).toISOString();
		const plans = [];
		for (const { path } of items) plans.push(await write("sys/undo", { path, to, dry_run: true }, null, OWN_WARNINGS));
		const changes = plans.flatMap(({ data }) => data.changes.map((row) => ({ ...row, text: describeChange(row) })));
		const problems = plans.flatMap(({ data }) =>
			data.problems.map(({ path, message }) => ({ path, text: message, isProblem: true })),
		);
		const warnings = [...new Set(plans.flatMap((body) => body.warnings ?? []))];
		const isBlocked = problems.length > 0 || plans.some(({ data }) => data.remaining);
		const view = () => [
			changes.length + problems.length
				? PlanTable([...problems, ...changes])
				: h("p", null, "Nothing has changed since then."),
			isBlocked && Notice("danger", "This cannot be done completely. Select less, or use strongroom kv undo -partial."),
			warnings.map((warning) => h("p", { class: "help" }, `Note: ${warning}.`)),
		];
		async function run() {
			const changed = plans.map(({ data }) => data).filter((data) => data.changes.length);
			await runInOrder(changed, ({ path }) => write("sys/undo", { path, to }));
			announce(`Returned ${pluralize(changes.length, "secret")} to their earlier state.`);
		}
		return { view, run: changes.length && !isBlocked ? run : undefined };
	}
	const field = {
		label: "Time",
		type: "datetime-local",
		step: 1,
		help: "In your time zone. This adds to the history, so it can be reversed.",
	};
	return confirmPlan({ title: "Return to a time", action: "Apply", field, value, plan });
}

// Return each secret with what the token may do, and with its current version if the token may read that.
async function planDeletion(items) {
	const secrets = [];
	for (const item of items) {
		const names = item.path.endsWith("/") ? await walkFolder(item, DELETE_SECRETS_MAX) : [""];
		secrets.push(...names.map((name) => locate(item.mount, item.path + name)));
		if (secrets.length > DELETE_SECRETS_MAX)
			throw new Error(`Select at most ${pluralize(DELETE_SECRETS_MAX, "secret")}.`);
	}
	const can = await loadCapabilities(secrets.flatMap(({ api }) => [api.data, api.metadata, api.delete, api.undelete]));
	async function inspect(secret) {
		const metadata = secret.isVersioned && can(secret.api.metadata, "read") && (await read(secret.api.metadata));
		const version = metadata?.current_version;
		const isLive = !metadata || (version > 0 && describeState(metadata.versions[version]) === "live");
		const isAllowed = can(secret.api.data, "delete");
		return {
			...secret,
			version,
			isDue: isLive && isAllowed,
			isProblem: isLive && !isAllowed,
			byVersion: version && can(secret.api.delete, "update"),
			canUndo: version && can(secret.api.undelete, "update"),
		};
	}
	return Promise.all(secrets.map(inspect));
}

function describeDeletion({ isDue, isProblem, isVersioned, version }) {
	if (isProblem) return "Skipped: your token may not delete it";
	if (!isDue) return "Already deleted";
	return isVersioned ? `Delete ${version ? `version ${version}` : "the latest version"}` : "Erase";
}

/** Delete the secrets among `items` and below them: their latest versions, or on a version 1 mount their data. */
export async function confirmDeletion(folder, /** @type {any[]} */ items) {
	const rows = await planDeletion(items);
	const due = rows.filter((row) => row.isDue);
	if (!due.length) return announce("The selection has no secret that your token can delete.", "warning");
	const count = pluralize(due.length, "secret");
	const effect = folder.isVersioned
		? "Applications can no longer read them. They stay in the trash, where they can be undeleted."
		: "This mount keeps no versions.";
	const plan = () => [PlanTable(rows.map((row) => ({ ...row, text: describeDeletion(row) }))), h("p", null, effect)];
	let hasRun = false;
	function run() {
		hasRun = true;
		// Naming the version protects one that was written after the plan.
		return runInOrder(due, ({ api, byVersion, version }) =>
			byVersion ? write(api.delete, { versions: [version] }) : remove(api.data),
		);
	}
	const name = folder.isVersioned ? undefined : folder.path.split("/").at(-2);
	const isDone = await confirmAction({ title: `Delete ${count}?`, text: plan(), action: "Delete", name, run });
	const undo = () => runInOrder(due, ({ api, version }) => write(api.undelete, { versions: [version] }));
	if (isDone && due.every((row) => row.canUndo))
		offerUndo({ path: folder.path, text: `Deleted ${count}.`, effect: "Undo undeletes them.", undo });
	else if (isDone) announce(`Deleted ${count}.`);
	if (hasRun) reload();
}
