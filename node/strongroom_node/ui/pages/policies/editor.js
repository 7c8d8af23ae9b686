// The editor of a policy. Before it saves a change, it shows the diff and the recent requests that would be denied.

import { catalog, refreshMounts } from "../../catalog.js";
import { Button, Field, focus, Notice } from "../../components/basics.js";
import { createCodeEditor } from "../../components/code_editor.js";
import { confirmAction } from "../../components/dialog.js";
import { TextDiff } from "../../components/diff.js";
import { Page, WhyDenied } from "../../components/page.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { PolicyWarning } from "../people/team_names.js";
import { applyRules, mergePolicy } from "./blocks.js";
import { createBuilder } from "./builder.js";
import { createPolicyCompleter } from "./completion.js";
import { listHolderNames } from "./holders.js";
import { loadImpact, TRY_PATH } from "./impact.js";
import { checkRules, isJSON, locateErrors } from "./rules.js";
import { BASE, buildCrumbs, isParseError, readText, savePolicy } from "./store.js";

const HELP = "HCL or JSON. Paths and capabilities complete as you type. + matches one segment, and a final * the rest.";

/** Draw the result of `checkRules`. */
export const Warnings = (warnings) =>
	warnings.length > 0 && Notice("warning", warnings.map(({ line, message }) => `Line ${line}: ${message}`).join("\n"));

function ConcurrentChange(before, current, conflicts) {
	if (current === before) return null;
	if (current === null)
		return Notice("warning", "The policy was deleted while you edited it. Saving creates it again.");
	if (!conflicts.length) return Notice("info", "The policy was changed while you edited it. Both changes are kept.");
	const places = new Intl.ListFormat("en").format(conflicts);
	return Notice("warning", `The policy was changed while you edited it. Saving overwrites that change in ${places}.`);
}

/** Ask for confirmation, and save the user's changes onto the current text. Resolves to whether the policy was saved. */
async function reviewAndSave({ name, before, edited, signal }) {
	const current = before === null ? null : await readText(name);
	const { merged: text, conflicts } = mergePolicy(before, edited, current ?? before);
	const warnings = checkRules(text, catalog.mounts);
	if (before !== null || warnings.length) {
		const impact = before === null ? null : await loadImpact(name, text, signal);
		const review = () => [
			ConcurrentChange(before, current, conflicts),
			Warnings(warnings),
			impact?.(),
			TextDiff(current ?? "", text),
		];
		const question = { title: "Review changes", text: review, action: "Save", kind: "primary", run() {} };
		if (!(await confirmAction(question))) return false;
	}
	try {
		await savePolicy(name, current, text);
	} catch (error) {
		if (error.status !== 412 || before === null) throw error;
		return reviewAndSave({ name, before, edited, signal });
	}
	return true;
}

/**
 * Open the editor of the policy `existing`, or of a new one if that is empty.
 * @param {any} page
 * @param {string} existing
 */
export async function openEditor(page, existing) {
	const { signal } = page;
	const [before] = await Promise.all([existing ? readText(existing) : null, refreshMounts()]);
	const state = { name: existing, holders: null, error: null, isBusy: false, isSaved: false };
	const editor = createCodeEditor({
		id: "policy",
		label: "Rules",
		language: isJSON(before ?? "") ? "json" : "hcl",
		value: before ?? "",
		rows: 16,
		required: true,
		placeholder: "Add a rule with the form, or type it here.",
		help: HELP,
		complete: createPolicyCompleter(signal),
		onchange: () => (state.error = null),
	});
	const builder = createBuilder({
		signal,
		onadd: (choice) => (editor.value = applyRules(editor.value, choice, catalog.mounts)),
	});
	page.guard(() => !state.isSaved && editor.value !== (before ?? ""));
	const getName = () => state.name.trim().toLowerCase();
	async function onsubmit() {
		if (state.isBusy) return;
		Object.assign(state, { error: null, isBusy: true });
		try {
			state.isSaved = await reviewAndSave({ name: getName(), before, edited: editor.value, signal });
			if (state.isSaved) navigate(BASE + getName());
		} catch (error) {
			state.error = error;
		}
		state.isBusy = false;
	}
	const requests = () => listRequests(getName() || "NAME", editor.value);
	const title = before === null ? "Create policy" : `Edit ${existing}`;
	return () =>
		Page(
			{ title, crumbs: buildCrumbs(existing), requests },
			PolicyWarning(existing, before),
			h(
				"div",
				{ class: "policy-editor" },
				h(
					"form",
					{ class: "full", onsubmit },
					Fields(state, editor, existing),
					h(
						"div",
						{ class: "actions" },
						Button(
							{ kind: "primary", type: "submit", busy: state.isBusy },
							before === null ? "Create" : "Review changes",
						),
						Button({ href: link(BASE + existing) }, "Cancel"),
					),
				),
				!isJSON(editor.value) && builder(),
			),
		);
}

const listRequests = (name, text) => [
	{ label: "Save", method: "POST", path: BASE + name, body: { policy: text } },
	{
		label: "Try on recent requests",
		method: "POST",
		path: TRY_PATH,
		sudo: true,
		body: { proposed_policies: { [name]: text } },
	},
];

function Fields(state, editor, existing) {
	const { error } = state;
	const errors = error && isParseError(error) ? locateErrors(error.message, editor.value) : [];
	const message = error && !errors.length && [error.message, " ", WhyDenied(error)];
	async function loadHolders() {
		const { name } = state;
		const holders = await listHolderNames(name.trim().toLowerCase()).catch(() => null); // the save reports a bad name
		if (name === state.name) state.holders = holders;
	}
	const isNameError = !existing && /already exists|name/.test(error?.message ?? "");
	return [
		!existing &&
			Field({
				id: "name",
				label: "Name",
				class: "filter",
				required: true,
				value: state.name,
				oncreate: focus,
				error: isNameError && message,
				oninput: (event) => Object.assign(state, { name: event.target.value, holders: null }),
				onchange: loadHolders,
			}),
		state.holders?.length > 0 &&
			Notice("warning", `These name this policy already, and get its rules at once: ${state.holders.join(", ")}.`),
		editor.view({ error: !isNameError && message, problems: [...errors, ...checkRules(editor.value, catalog.mounts)] }),
	];
}
