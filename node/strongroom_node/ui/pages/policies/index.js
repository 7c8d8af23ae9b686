// ACL policies: the list, one policy, and its editor, which shows a diff before saving.

import { loadCapabilities, read, remove, write } from "../../api.js";
import { Button, Field, focus, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { TextDiff } from "../../components/diff.js";
import { openNameList } from "../../components/name_list.js";
import { Empty, Page, WhyDenied } from "../../components/page.js";
import { announce, copyText } from "../../components/status.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { offerRevert, requireUnchanged } from "../../undo.js";
import { isAvailable } from "../registry.js";

const BASE = "sys/policies/acl/";
const EXAMPLE = 'path "secret/data/team/*" {\n  capabilities = ["read"]\n}\n';
const TOKENS = /("(?:[^"\\]|\\.)*"|(?:#|\/\/).*)/;

const readText = async (name) => (await read(BASE + name))?.policy ?? null;
const buildCrumbs = (name) => [[BASE, BASE], ...(name ? [[name, BASE + name]] : [])];

export default async function openPolicies(page) {
	const name = page.path.slice(BASE.length);
	if (page.query.view === "edit") return openEditor(page, name);
	return name ? openPolicy(name) : openList(page);
}

async function openList({ signal }) {
	const [can, names] = await Promise.all([
		loadCapabilities([`${BASE}new`]),
		openNameList({ path: BASE, signal, icon: "shield", target: (name) => BASE + name }),
	]);
	const actions =
		can(`${BASE}new`, "update") &&
		Button({ kind: "primary", icon: "plus", href: link(BASE, { view: "edit" }) }, "Create policy");
	const requests = () => [{ label: "List", method: "LIST", path: BASE, cli: ["policy", "list"] }];
	return () =>
		Page({ title: "Policies", summary: "A token may do only what its policies grant.", actions, requests }, names());
}

async function openPolicy(name) {
	const path = BASE + name;
	const [can, text] = await Promise.all([loadCapabilities([path]), readText(name)]);
	const Edit = (label) =>
		name !== "root" &&
		can(path, "update") &&
		Button({ kind: "primary", icon: "edit", href: link(path, { view: "edit" }) }, label);
	const actions = text !== null && [
		!["root", "default"].includes(name) &&
			can(path, "delete") &&
			Button({ kind: "danger", icon: "trash", onclick: () => confirmDeletion(name, can(path, "update")) }, "Delete"),
		Edit("Edit"),
	];
	const requests = () => [
		{ label: "Read", method: "GET", path, cli: ["policy", "read", name] },
		{ label: "Delete", method: "DELETE", path, cli: ["policy", "delete", name] },
	];
	return () =>
		Page(
			{ title: name, crumbs: buildCrumbs(name), actions, requests },
			text === null && Empty({ icon: "shield", title: "No such policy", action: Edit("Create") }),
			name === "root" && Notice("info", "The root policy allows everything, and cannot be changed."),
			text && Source(text),
			text &&
				isAvailable("denied") &&
				h("p", null, h("a", { href: link("sys/explain") }, "Check whether a request is allowed")),
		);
}

function Source(text) {
	const highlight = (part, index) =>
		index % 2 ? h("span", { class: part.startsWith('"') ? "string" : "muted" }, part) : part;
	return h(
		"div",
		{ class: "code" },
		h(
			"pre",
			{ class: "source" },
			text
				.trimEnd()
				.split("\n")
				.map((line) => h("span", null, line.split(TOKENS).map(highlight), "\n")),
		),
		Button({ kind: "quiet", icon: "copy", label: "Copy policy", onclick: () => copyText(text, "the policy") }),
	);
}

async function confirmDeletion(name, isReversible) {
	async function run() {
		const before = await readText(name);
		await remove(BASE + name);
		if (!isReversible) return announce(`Deleted policy ${name}.`);
		await offerRevert({
			name,
			path: BASE + name,
			text: `Deleted policy ${name}.`,
			effect: "Undo writes it again.",
			read: () => readText(name),
			revert: () => write(BASE + name, { policy: before }),
			afterUndo: () => navigate(BASE + name),
		});
	}
	const text = "Tokens with this policy immediately lose what it grants.";
	if (await confirmAction({ title: `Delete ${name}?`, text, action: "Delete", name: isReversible ? null : name, run }))
		navigate(BASE);
}

async function savePolicy(name, before, text) {
	const path = BASE + name;
	const can = await loadCapabilities([path]);
	const readCurrent = () => readText(name);
	if (can(path, "read")) await requireUnchanged(readCurrent, before, name);
	const { warnings } = await write(path, { policy: text });
	const message = { name, path, text: [`Saved policy ${name}.`, ...(warnings ?? [])].join(" "), read: readCurrent };
	if (before !== null) {
		await offerRevert({
			...message,
			effect: "Undo restores the previous text.",
			revert: () => write(path, { policy: before }),
		});
	} else if (can(path, "read", "delete")) {
		await offerRevert({
			...message,
			effect: "Undo deletes it.",
			revert: () => remove(path),
			afterUndo: () => navigate(BASE),
		});
	} else {
		announce(message.text);
	}
}

async function openEditor(page, existing) {
	let before = existing ? await readText(existing) : null;
	const state = { name: existing, text: before ?? "", error: null };
	page.guard(() => !state.isSaved && state.text !== (before ?? ""));
	async function submit() {
		const name = state.name.trim().toLowerCase();
		state.error = null;
		try {
			// The diff is against the current text, so a concurrent change is never overwritten unseen.
			const current = before === null ? null : await readText(name);
			const text = [
				current !== before &&
					Notice("warning", "The policy was changed while you edited it. This diff would revert that change."),
				TextDiff(current ?? "", state.text),
			];
			if (
				before !== null &&
				!(await confirmAction({ title: "Review changes", text, action: "Save", kind: "primary", run() {} }))
			)
				return;
			before = current;
			await savePolicy(name, before, state.text);
			state.isSaved = true;
			navigate(BASE + name);
		} catch (error) {
			state.error = error;
		}
	}
	const requests = () => [
		{ label: "Save", method: "POST", path: BASE + (state.name || "NAME"), body: { policy: state.text } },
	];
	const isNameError = () => !existing && /already exists|name/.test(state.error?.message ?? "");
	const Message = () => state.error && [state.error.message, " ", WhyDenied(state.error)];
	return () =>
		Page(
			{ title: before === null ? "Create policy" : `Edit ${existing}`, crumbs: buildCrumbs(existing), requests },
			h(
				"form",
				{ class: "full", onsubmit: submit },
				!existing &&
					Field({
						id: "name",
						label: "Name",
						class: "filter",
						required: true,
						value: state.name,
						oncreate: focus,
						error: isNameError() && Message(),
						oninput: (event) => (state.name = event.target.value),
					}),
				Field({
					id: "policy",
					label: "Rules",
					tag: "textarea",
					class: "editor",
					required: true,
					placeholder: EXAMPLE,
					value: state.text,
					oncreate: existing ? focus : null,
					error: !isNameError() && Message(),
					oninput: (event) => (state.text = event.target.value),
					help: "HCL or JSON. Capabilities are create, read, update, patch, delete, list, sudo and deny. In a path, + matches one segment and a final * the rest.",
				}),
				h(
					"div",
					{ class: "actions" },
					Button({ kind: "primary", type: "submit" }, before === null ? "Create" : "Review changes"),
					Button({ href: link(BASE + existing) }, "Cancel"),
				),
			),
		);
}
