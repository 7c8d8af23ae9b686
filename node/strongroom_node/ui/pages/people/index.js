// People: the entities, and the users that have none yet.

import { loadCapabilities } from "../../api.js";
import { Badge, Button, Muted, Options } from "../../components/basics.js";
import { Empty, Page } from "../../components/page.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { ADD_PATHS, openAddPerson } from "./add.js";
import { AllOperations, createFilteredTable, formatSearchText, Logins, PersonLink } from "./common.js";
import { compare, ENTITY, formatLogin, isApplication, listEntities, listUnlinkedUsers } from "./directory.js";
import { loadLockouts } from "./lockouts.js";
import { openPerson } from "./person.js";

const STATES = ["Active", "Locked out", "Disabled"];

export default function openPeople(page) {
	if (page.path === "identity/entity") return openAddPerson(page);
	return page.path === ENTITY ? openList(page) : openPerson(page);
}

async function listRows(entities, lockouts, signal) {
	const known = [...entities, ...(await listUnlinkedUsers(entities, signal))];
	// A directory's user can be locked out before their first login.
	const matched = new Set(lockouts.find(known.flatMap((row) => row.aliases)));
	const unknown = lockouts.all
		.filter((lockout) => lockout.mount_path && !matched.has(lockout))
		.map((alias) => ({ id: null, title: formatLogin(alias), aliases: [alias] }));
	const findState = (row) => (row.disabled ? "Disabled" : lockouts.find(row.aliases).length ? "Locked out" : "Active");
	return [...known, ...unknown]
		.map((row) => ({ ...row, state: findState(row) }))
		.sort((a, b) => compare(a.title, b.title));
}

function State({ state, aliases }, lockouts) {
	if (state === "Active") return Muted(state);
	if (state === "Disabled") return Badge("danger", state);
	return h("div", { class: "row" }, Badge("warning", state), lockouts.Unlock(aliases));
}

async function openList({ signal }) {
	const [entities, can, lockouts] = await Promise.all([
		listEntities(signal),
		loadCapabilities([...ADD_PATHS, `${ENTITY}id`]),
		loadLockouts(signal),
	]);
	const rows = await listRows(entities, lockouts, signal);
	const kinds = { People: rows.filter((row) => !isApplication(row)), Applications: rows.filter(isApplication) };
	let kind = kinds.People.length ? "People" : "Applications";
	let state = "";
	const selectRows = (wanted) => kinds[kind].filter((row) => !wanted || row.state === wanted);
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
			{ title: "State", cell: (row) => State(row, lockouts) },
		],
	});
	const Kinds = () =>
		h(
			"select",
			{ "aria-label": "Show", value: kind, onchange: (event) => (kind = event.target.value) },
			Options(Object.entries(kinds).map(([name, { length }]) => [name, `${name} (${length.toLocaleString("en")})`])),
		);
	const States = () =>
		h(
			"select",
			{ "aria-label": "State", value: state, onchange: (event) => (state = event.target.value) },
			Options([
				["", "Any state"],
				...STATES.map((name) => [name, `${name} (${selectRows(name).length.toLocaleString("en")})`]),
			]),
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
				? table(selectRows(state), kinds.Applications.length > 0 && Kinds(), States())
				: Empty({
						icon: "user",
						title: "No people yet",
						text: "People appear here at their first login. Add them earlier to give them groups, policies and MFA.",
						action: Add(),
					}),
		);
}
