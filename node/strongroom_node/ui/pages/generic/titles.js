// Titles and button labels. A path declares them; otherwise they come from its help or from its pattern.

import { formatLabel } from "../../format.js";
import { findName } from "../../references.js";

const HELP_TITLE_LENGTH_MAX = 45;
const UUID = /^([0-9a-f]{8})(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

const listWords = (template, base) =>
	template
		.slice(template.startsWith(base) ? base.length : 0)
		.replace(/\/?\{\w+\}/g, "")
		.replace(/^\//, "");
const capitalize = (text) => text.replace(/^./, (letter) => letter.toUpperCase());
const formatPlural = (noun) => `${noun.replace(/(?<![aeiou])y$/, "ie").replace(/as$/, "ase")}s`;
const formatInSentence = (words) => formatLabel(`the ${words}`).slice(4);

function findActionTitle({ title, description }) {
	const isShort = description.length <= HELP_TITLE_LENGTH_MAX && !/[_{]/.test(description);
	return title ?? (isShort ? description.replace(/\.$/, "") : "");
}

/** Return the singular noun for the items of a list, as within a sentence: `role` for `roles` or `role`. */
export function formatNoun(list) {
	const title = list.item?.type === "item" && list.item.title;
	// Several capitalized words are the name of a product.
	if (title) return title.replace(/^[A-Z][a-z]+\b(?! [A-Z][a-z])/, (word) => formatInSentence(word.toLowerCase()));
	const [last, previous] = list.template.split("/").reverse();
	const word = ["id", "name", "password"].includes(last) ? previous : last;
	return formatInSentence(word.replace(/ies$/, "y").replace(/(?<![as]|st)s$/, ""));
}

/** Name the list of an endpoint, which may also be an action. `base` is the part of its template to leave out. */
export function formatListTitle(endpoint, base) {
	if (endpoint.type === "list" && endpoint.title) return endpoint.title;
	if (endpoint.item) return capitalize(formatPlural(formatNoun(endpoint)));
	return formatLabel(listWords(endpoint.template, base)).replace(/[^s]$/, "$&s");
}

/** Name an endpoint. `base` is the part of its template to leave out. */
export function formatTitle(endpoint, base) {
	if (endpoint.type === "list") return formatListTitle(endpoint, base);
	const words = listWords(endpoint.template, base);
	const title = endpoint.type === "action" ? findActionTitle(endpoint) : endpoint.title;
	return (
		title ||
		(words === "config" ? "Configuration" : formatLabel(words.replace(/^config\/(?!rotate)(.+)/, "$1 settings")))
	);
}

/** Return the label of the button that runs an action: the verb of its title. */
export const formatButton = (endpoint) =>
	endpoint.button ?? findActionTitle(endpoint).match(/^[^\s,]+( (up|in|out)\b)?/)?.[0] ?? "Run";

/** Name an item of `list`. `data` is its record or its `key_info`. An item that has only a UUID gets the start of it. */
export function formatItemName(list, key, data) {
	const name = String(findName(data) ?? key);
	return name.replace(UUID, (_, start) => `${capitalize(formatNoun(list))} ${start}`);
}
