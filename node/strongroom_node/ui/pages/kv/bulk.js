// Move, copy, delete or return several secrets and folders. Each action shows its plan first.

import { loadCapabilities, OWN_WARNINGS, read, remove, write } from "../../api.js";
import { findMount } from "../../catalog.js";
import { Button, Field, focus, Notice } from "../../components/basics.js";
import { createBatch, reportBatch } from "../../components/batch.js";
import { confirmAction, openDialog } from "../../components/dialog.js";
import { announce } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { mapConcurrently } from "../../concurrency.js";
import { isEqual } from "../../diff.js";
import { formatNames, pluralize } from "../../format.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";
import { describeState, locate, walkFolder } from "./store.js";
import { describeSyncedDeletion, listSyncedPaths } from "./synced.js";

const PLAN_ROWS_MAX = 100;
const BATCH_SECRETS_MAX = 1000; // one request each
const HOUR_MS = 3_600_000;
const PLAN_AGE_MS_MAX = 5000; // an undo that starts later, as after a rate limit, checks its plan again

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

const planMove = async (from, to, copy = false) => (await write("sys/move", { from, to, copy, dry_run: true })).data;

function SideEffects(plans) {
	const readers = describeReaders(plans);
	const unsynced = sum(plans, (plan) => plan.unsynced ?? 0);
	return [
		readers.length
			? Notice("warning", readers.join("\n"))
			: h("p", { class: "muted" }, "No policy gains or loses access."),
		unsynced > 0 &&
			Notice(
				"warning",
				`Sync will delete the cloud copies of ${pluralize(unsynced, "secret")}. It does not follow a move: to have copies again, sync each new path on its Sync tab.`,
			),
	];
}

// The target folder may have other secrets, so a move is undone secret by secret. Null if there are too many for that.
async function listReverseMoves({ from, to, secrets }) {
	if (secrets > BATCH_SECRETS_MAX) return null;
	const names = from.endsWith("/") ? await walkFolder(locate(findMount(from), from), BATCH_SECRETS_MAX) : [""];
	return names.map((name) => ({ path: to + name, to: from + name }));
}

// A move whose response was lost has been applied if its source is gone and it could be reversed.
const resolveUncertainMoves = (batch) =>
	mapConcurrently([...batch.uncertain.values()], async (row) => {
		const isGone = await planMove(row.from, row.to).then(
			() => false,
			({ status }) => status === 404,
		);
		if (isGone && (await planMove(row.to, row.from).catch(() => null))) batch.markDone(row);
	});

/** Move or copy the `items` of a folder with their history. A single item can also get a new name. */
export async function confirmTransfer(folder, /** @type {any[]} */ items, { isCopy }) {
	const [verb, participle] = isCopy ? ["Copy", "Copied"] : ["Move", "Moved"];
	const isSingle = items.length === 1;
	const batch = createBatch();
	async function transfer(row) {
		row.reverseMoves = isCopy ? null : await listReverseMoves(row).catch(() => null);
		row.secrets = (await write("sys/move", { from: row.from, to: row.to, copy: isCopy })).data.secrets;
	}
	async function plan(text) {
		const target = text.trim().replace(/^\//, "");
		if (!isCopy) await resolveUncertainMoves(batch);
		const remaining = items.filter((item) => !batch.done.has(item.path));
		const plans = await mapConcurrently(remaining, async ({ path }) => {
			const to = isSingle ? target : target.replace(/\/?$/, "/") + path.slice(folder.path.length);
			return { path, target, ...(await planMove(path, to, isCopy)) };
		});
		const describe = ({ to, secrets, versions }) =>
			`${verb} to ${to} (${pluralize(secrets, "secret")}, ${pluralize(versions, "version")})`;
		const rows = [
			...plans.map((row) => ({ path: row.path, text: describe(row) })),
			...[...batch.done.values()].map(({ path, to }) => ({
				path,
				text: `Already ${participle.toLowerCase()} to ${to}`,
			})),
		];
		return { view: () => [SideEffects(plans), PlanTable(rows)], run: () => batch.run(plans, transfer) };
	}
	const field = {
		label: isSingle ? "New path" : "Destination folder",
		class: "mono",
		help: "In any KV version 2 mount. All versions go along, and nothing is overwritten.",
	};
	const title = `${verb} ${isSingle ? items[0].name : pluralize(items.length, "item")}`;
	await confirmPlan({ title, action: verb, field, value: isSingle ? items[0].path : folder.path, plan });
	await batch.settle();
	if (!isCopy) await resolveUncertainMoves(batch);
	const done = [...batch.done.values()];
	if (!done.length) return;
	const count = sum(done, (row) => row.secrets);
	reportBatch(folder, {
		text: `${participle} ${pluralize(count, "secret")} to ${formatNames([...new Set(done.map((row) => row.target))])}.`,
		problem: done.length < items.length && `That is ${done.length} of the ${items.length} selected items.`,
		effect: "Undo moves them back.",
		items: done.every((row) => row.reverseMoves) ? done.flatMap((row) => row.reverseMoves) : null,
		revert: ({ path, to }) => write("sys/move", { from: path, to }),
	});
}

/** Format milliseconds for a `datetime-local` field. */
const formatLocalTime = (/** @type {number} */ time) =>
	new Date(time - new Date(time).getTimezoneOffset() * 60_000).toISOString().slice(0, 19).replace(/:00$/, "");

/** Describe a change in a plan of `sys/undo`. */
function describeChange({ restored_from: source, action, version, new_version: next }) {
	const actions = {
		roll_back: `write version ${version} again, as version ${next}`,
		undelete: `undelete version ${version}`,
		delete: `delete version ${version} (can be undeleted)`,
	};
	const steps = [source && `restore from the ${source}`, actions[action]].filter(Boolean).join(", then ");
	return steps.replace(/^./, (letter) => letter.toUpperCase());
}

const isBelow = (path, parent) => (parent.endsWith("/") ? path.startsWith(parent) : path === parent);

const planUndo = (path, to) => write("sys/undo", { path, to, dry_run: true }, null, OWN_WARNINGS);

// `sys/undo` plans again when it runs, so it would also revert what a colleague has written since the plan was shown.
async function requireSamePlan({ path, changes }, to) {
	if (!isEqual((await planUndo(path, to)).data.changes, changes))
		throw new Error(`Not applied: ${path} was changed in the meantime. Show the plan again.`);
}

// `sys/undo` names the secrets that were moved, but only `sys/move` may return them.
async function planReturn(items, to) {
	const bodies = await mapConcurrently(items, ({ path }) => planUndo(path, to));
	const origins = new Map(bodies.flatMap(({ data }) => data.moves ?? []).map((row) => [row.path, row.original_path]));
	const outcomes = await mapConcurrently([...origins], async ([path, origin]) => {
		try {
			const move = { ...(await planMove(path, origin)), path, text: `Move back to ${origin}` };
			return { move, body: items.some((item) => isBelow(path, item.path)) ? null : await planUndo(path, to) };
		} catch (error) {
			if (error.retryAfterSeconds) throw error;
			return { problem: { path, message: `It was moved from ${origin}, and cannot return: ${error.message}` } };
		}
	});
	const moves = outcomes.flatMap(({ move }) => move ?? []);
	const problems = outcomes.flatMap(({ problem }) => problem ?? []);
	bodies.push(...outcomes.flatMap(({ body }) => body ?? []));
	const plans = bodies.map(({ data }) => data);
	return {
		moves,
		plans: plans.filter(({ changes }) => changes.length),
		problems: [...problems, ...plans.flatMap((plan) => plan.problems)],
		isTooLarge: plans.some((plan) => plan.remaining || plan.move_count > plan.moves?.length),
		warnings: [...new Set(bodies.flatMap((body) => body.warnings ?? []))],
	};
}

/** Return secrets and folders to their paths and their state at a time that the user enters. */
export function confirmReturn(/** @type {{path: string}[]} */ items) {
	const value = formatLocalTime(Date.now() - HOUR_MS);
	async function plan(text) {
		const to = new Date(text).toISOString();
		const { moves, plans, problems, isTooLarge, warnings } = await planReturn(items, to);
		const changes = [
			...plans.flatMap((each) => each.changes.map((row) => ({ ...row, text: describeChange(row) }))),
			...moves,
		];
		const rows = [...problems.map(({ path, message }) => ({ path, text: message, isProblem: true })), ...changes];
		const isBlocked = problems.length > 0 || isTooLarge;
		const view = () => [
			isBlocked && Notice("danger", "This cannot be done completely. Select less, or use strongroom kv undo -partial."),
			moves.length > 0 && SideEffects(moves),
			rows.length ? PlanTable(rows) : h("p", null, "Nothing in the selection has changed since then."),
			warnings.map((warning) => h("p", { class: "help" }, `Note: ${warning}.`)),
		];
		async function run() {
			const checkedAt = Date.now();
			await mapConcurrently(plans, (shown) => requireSamePlan(shown, to));
			const returned = new Set(moves.map(({ path }) => path));
			await createBatch().run(plans, async (shown) => {
				if (Date.now() - checkedAt > PLAN_AGE_MS_MAX) await requireSamePlan(shown, to);
				const { data } = await write("sys/undo", { path: shown.path, to });
				for (const change of data.changes) returned.add(change.path);
			});
			await createBatch().run(moves, (move) => write("sys/move", { from: move.from, to: move.to }));
			announce(`Returned ${pluralize(returned.size, "secret")} to their earlier state.`);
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

async function readLatest({ api }) {
	const metadata = await read(api.metadata);
	const version = metadata?.current_version;
	return { version, isLive: version > 0 && describeState(metadata.versions[version]) === "live" };
}

// Return each secret with what the token may do, and with its current version if the token may read that.
async function planDeletion(items) {
	const secrets = [];
	await mapConcurrently(items, async (item) => {
		const names = item.path.endsWith("/") ? await walkFolder(item, BATCH_SECRETS_MAX) : [""];
		secrets.push(...names.map((name) => locate(item.mount, item.path + name)));
		if (secrets.length > BATCH_SECRETS_MAX)
			throw new Error(`Select at most ${pluralize(BATCH_SECRETS_MAX, "secret")}.`);
	});
	secrets.sort((a, b) => (a.path < b.path ? -1 : 1));
	const can = await loadCapabilities(secrets.flatMap(({ api }) => [api.data, api.metadata, api.delete, api.undelete]));
	async function inspect(secret) {
		const isInspected = secret.isVersioned && can(secret.api.metadata, "read");
		const { version, isLive } = isInspected ? await readLatest(secret) : { version: 0, isLive: true };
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
	return mapConcurrently(secrets, inspect);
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
		? "Applications can no longer read them. They stay in the trash, where a token with update on undelete/ can undelete them."
		: "This mount keeps no versions.";
	const duePaths = new Set(due.map((row) => row.path));
	const syncedPaths = folder.isVersioned ? await listSyncedPaths(folder.path) : [];
	const synced = describeSyncedDeletion(syncedPaths?.filter((path) => duePaths.has(path)));
	const plan = () => [
		synced && Notice("warning", synced),
		PlanTable(rows.map((row) => ({ ...row, text: describeDeletion(row) }))),
		h("p", null, effect),
	];
	const batch = createBatch();
	const changed = new Set();
	async function deleteUnchanged(row) {
		const { version, isLive } = row.version ? await readLatest(row) : { version: 0, isLive: true };
		if (version !== row.version || !(isLive || batch.uncertain.has(row.path))) changed.add(row);
		// Naming the version protects one that is written right now.
		else await (row.byVersion ? write(row.api.delete, { versions: [version] }) : remove(row.api.data));
	}
	const name = folder.isVersioned ? undefined : folder.path.split("/").at(-2);
	const run = () => batch.run(due, deleteUnchanged);
	await confirmAction({ title: `Delete ${count}?`, text: plan(), action: "Delete", name, run });
	await batch.settle();
	if (!batch.done.size && !batch.uncertain.size) return;
	const deleted = [...batch.done.values()].filter((row) => !changed.has(row));
	const skippedNames = due.filter((row) => changed.has(row)).map((row) => row.name);
	const unfinished = due.find((row) => !batch.done.has(row.path));
	const problems = [
		changed.size > 0 && `Skipped, because someone changed it meanwhile: ${formatNames(skippedNames)}.`,
		unfinished && `The deletion stopped at ${unfinished.name}.`,
	];
	reportBatch(folder, {
		text: `Deleted ${pluralize(deleted.length, "secret")}.`,
		problem: problems.filter(Boolean).join(" "),
		effect: "Undo undeletes them.",
		items: due.every((row) => row.canUndo) ? [...deleted, ...batch.uncertain.values()] : null,
		revert: ({ api, version }) => write(api.undelete, { versions: [version] }),
	});
	reload();
}
