// People: the entities, and the users that have none yet.

import { loadCapabilities } from "../../api.js";
import { Badge, Button, Options } from "../../components/basics.js";
import { Empty, Page } from "../../components/page.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { ADD_PATHS, openAddPerson } from "./add.js";
import { AllOperations, createFilteredTable, formatSearchText, Logins, PersonLink } from "./common.js";
import { compare, ENTITY, isApplication, listEntities, listUnlinkedUsers } from "./directory.js";
import { openPerson } from "./person.js";

export default function openPeople(page) {
	if (page.path === "identity/entity") return openAddPerson(page);
	return page.path === ENTITY ? openList(page) : openPerson(page);
}

async function openList({ signal }) {
	const [entities, can] = await Promise.all([listEntities(signal), loadCapabilities([...ADD_PATHS, `${ENTITY}id`])]);
	const rows = [...entities, ...(await listUnlinkedUsers(entities, signal))].sort((a, b) => compare(a.title, b.title));
	const kinds = { People: rows.filter((row) => !isApplication(row)), Applications: rows.filter(isApplication) };
	let kind = kinds.People.length ? "People" : "Applications";
	const canAdd = ADD_PATHS.every((path) => can(path, "update"));
	const Name = (row) =>
		h(
			"div",
			{ class: "row" },
			(row.id ? can(`${ENTITY}id`, "read") : canAdd) ? PersonLink(row) : row.title,
			!row.id && Badge("", "No entity yet"),
		);
	const table = createFilteredTable({
		label: "People",
		searchText: formatSearchText,
		columns: [
			{ title: "Name", cell: Name },
			{ title: "Logins", cell: Logins },
		],
	});
	const Kinds = () =>
		h(
			"select",
			{ "aria-label": "Show", value: kind, onchange: (event) => (kind = event.target.value) },
			Options(Object.entries(kinds).map(([name, { length }]) => [name, `${name} (${length.toLocaleString("en")})`])),
		);
	const Add = () => canAdd && Button({ kind: "primary", icon: "plus", href: link("identity/entity") }, "Add a person");
	return () =>
		Page(
			{
				title: "People",
				summary: "Each person is one entity, with all their logins.",
				requests: () => [{ method: "LIST", path: ENTITY.slice(0, -1) }],
				actions: [AllOperations("identity/"), rows.length > 0 && Add()],
			},
			rows.length
				? table(kinds[kind], kinds.Applications.length > 0 && Kinds())
				: Empty({
						icon: "user",
						title: "No people yet",
						text: "People appear here at their first login. Add them earlier to give them groups, policies and MFA.",
						action: Add(),
					}),
		);
}
