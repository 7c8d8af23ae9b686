// The trash of a namespace: deleted secrets, transit keys, secrets engines, auth methods and child namespaces.

import { Button, Field, Options } from "../../components/basics.js";
import { Empty, Page } from "../../components/page.js";
import { formatDuration } from "../../format.js";
import { h } from "../../render.js";
import { navigate } from "../../router.js";
import { ENTRIES_PATH, KINDS, loadEntries } from "./entries.js";

const KIND_CHOICES = [["", "All kinds"], ...Object.entries(KINDS).map(([kind, { title }]) => [kind, title])];

export default async function open({ path, query: { prefix = "", kind = "" }, signal }) {
	const query = { prefix, kind };
	const draft = { ...query };
	const entries = loadEntries({ signal, query, label: "Trash" });
	await entries.started;
	const Nothing = (seconds) =>
		Empty({
			icon: "trash",
			title: prefix || kind ? "Nothing in the trash matches" : "The trash is empty",
			text: seconds
				? `What is deleted stays here for ${formatDuration(seconds)}. If your token may not list it, enter its whole path.`
				: "The server's undo_window is 0, so every deletion is permanent.",
		});
	const Filter = () =>
		h(
			"form",
			{ class: "inline", onsubmit: () => navigate(path, draft) },
			Field({
				id: "trash-prefix",
				label: "Path starts with",
				value: draft.prefix,
				oninput: (event) => (draft.prefix = event.target.value),
			}),
			Field(
				{
					id: "trash-kind",
					label: "Kind",
					tag: "select",
					value: draft.kind,
					onchange: (event) => (draft.kind = event.target.value),
				},
				Options(KIND_CHOICES),
			),
			Button({ type: "submit" }, "Filter"),
		);
	const header = {
		title: "Trash",
		summary: "What was deleted in this namespace, and can be restored until it expires.",
		requests: () => [{ label: "List", method: "GET", path: ENTRIES_PATH, query }],
	};
	return () => Page(header, Filter(), entries.view(Nothing));
}
