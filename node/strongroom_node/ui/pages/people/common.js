// What the pages of people, groups and MFA draw alike.

import { Badge, Button, Muted } from "../../components/basics.js";
import { References } from "../../components/picker.js";
import { Table } from "../../components/table.js";
import { getChoices, POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { ENTITY, formatLogin, PEOPLE } from "./directory.js";

const PAGE_ROWS = 50;

export const AllOperations = (path) => Button({ href: link(path, { view: "all" }) }, "All operations");

/** Draw a link to a person. A user without an entity leads to the form that creates one. */
export function PersonLink({ id, title, aliases }) {
	const href = id ? link(ENTITY + id) : link("identity/entity", { mount: aliases[0].mount_path, user: title });
	return h("a", { href }, title);
}

/** Return the row of a group's member, once the choices of PEOPLE have loaded. */
export function describeMember(/** @type {string} */ id) {
	const person = getChoices(PEOPLE).find(id);
	return { id, title: person?.name ?? `Entity ${id.slice(0, 8)}`, isDisabled: person?.isDisabled };
}

export const Member = (member) =>
	h("div", { class: "row" }, PersonLink(member), member.isDisabled && Badge("danger", "Disabled"));

export const Logins = ({ aliases }) =>
	aliases.length
		? h(
				"span",
				{ class: "people-logins" },
				aliases.map((alias) => h("span", null, formatLogin(alias), " ", Muted(alias.mount_path || "disabled mount"))),
			)
		: Muted("None");

export const formatSearchText = ({ title, aliases }) => [title, ...aliases.map(formatLogin)].join(" ");

/**
 * Create a table that draws a page of rows at a time, below a filter on `searchText(row)`.
 * @param {{label: string, searchText: (row: any) => string, columns: any[]}} options
 */
export function createFilteredTable({ label, searchText, columns }) {
	const state = { filter: "", limit: PAGE_ROWS, order: {} };
	return (rows, ...controls) => {
		const wanted = state.filter.trim().toLowerCase();
		const matches = wanted ? rows.filter((row) => searchText(row).toLowerCase().includes(wanted)) : rows;
		const count = (number) => number.toLocaleString("en");
		const filter = h("input", {
			type: "search",
			class: "filter",
			"aria-label": `Filter ${label.toLowerCase()}`,
			placeholder: "Filter by name",
			value: state.filter,
			oninput: (event) => Object.assign(state, { filter: event.target.value, limit: PAGE_ROWS }),
		});
		return h(
			"div",
			{ class: "stack tight" },
			h("div", { class: "row people-filter" }, filter, controls),
			matches.length
				? Table({ label, columns, rows: matches, order: state.order, limit: state.limit })
				: h("p", { class: "muted" }, "Nothing matches."),
			matches.length > state.limit &&
				h(
					"div",
					{ class: "row" },
					Button({ onclick: () => (state.limit += 4 * PAGE_ROWS) }, "Show more"),
					Muted(`${count(state.limit)} of ${count(matches.length)}`),
				),
		);
	};
}

/** Draw the policies that a change adds or removes, below a sentence. Draw nothing if there are none. */
export const PolicyEffect = (text, policies) =>
	policies.length > 0 && h("div", { class: "field" }, h("p", null, text), References(POLICIES, policies));

export const UnreadableGroups = () =>
	h("p", { class: "help" }, "Your token may not read all of the groups, so there can be more policies.");
