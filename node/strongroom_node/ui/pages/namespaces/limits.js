// The dialog that changes a namespace's limits.

import { write } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { openDialog } from "../../components/dialog.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { announce } from "../../components/status.js";
import { createRebase, selectChanges } from "../../merge.js";
import { reload } from "../../router.js";
import { loadUsage, RESOURCES } from "./usage.js";

export const LIMITS = "sys/quotas/namespace/";
/** @type {[field: string, label: string, unit: number][]} */
const FIELDS = [
	["max_bytes", "Storage, in MiB", 2 ** 20],
	["max_leases", "Leases and tokens", 1],
	["max_mounts", "Secrets engines and auth methods", 1],
	["max_namespaces", "Namespaces below it", 1],
	["rate", "Requests per second on each node", 1],
];

const formatLimits = (usage) =>
	Object.fromEntries(
		FIELDS.map(([field, , unit]) => [field, usage[field] ? String(Number((usage[field] / unit).toPrecision(12))) : ""]),
	);

/** @type {(name: string, usage: Record<string, number>) => Promise<unknown>} */
export function editLimits(name, usage) {
	const initial = formatLimits(usage);
	const rebase = createRebase({
		name,
		base: initial,
		read: () => loadUsage(name).then((current) => current && formatLimits(current)),
		fields: FIELDS.map(([field, label]) => ({ name: field, label })),
	});
	const state = { limits: { ...initial } };
	const readChanges = () =>
		Object.fromEntries(
			FIELDS.filter(([field]) => state.limits[field] !== initial[field]).map(([field, , unit]) => [
				field,
				Math.ceil(Number(state.limits[field]) * unit),
			]),
		);
	function Effect() {
		const limits = { ...usage, ...readChanges() };
		const reached = Object.keys(RESOURCES).filter((one) => limits[`max_${one}`] && usage[one] >= limits[`max_${one}`]);
		const titles = new Intl.ListFormat("en").format(reached.map((one) => RESOURCES[one].toLowerCase()));
		return (
			reached.length > 0 &&
			Notice("warning", `${name} is at or above its limit of ${titles}. Nothing is deleted, but adding more fails.`)
		);
	}
	async function submit() {
		await rebase(selectChanges(initial, state.limits));
		await write(LIMITS + name, readChanges());
		announce(`Saved the limits of ${name}.`);
		reload();
	}
	return openDialog(`Limits of ${name}`, (close) =>
		JobForm(
			{ state, action: "Save", submit, others: Button({ onclick: () => close() }, "Cancel") },
			FIELDS.map(([field, label, unit]) =>
				TextField(state.limits, field, label, {
					type: "number",
					min: 0,
					step: unit > 1 ? "any" : 1,
					placeholder: "No limit",
				}),
			),
			Effect(),
		),
	);
}
