// The cells that the access review and a secret's Access tab share. A name is a link only if its page would open.

import { loadCapabilities } from "../../api.js";
import { Badge } from "../../components/basics.js";
import { formatLabel } from "../../format.js";
import { h, redraw } from "../../render.js";
import { link } from "../../router.js";
import { ENTITY } from "./directory.js";

const VERDICT_HINTS = {
	possible: "Only the provider knows whether the next login gets this access.",
	no_login: "The policies allow it, but there is no login and no token.",
	disabled: "The policies allow it, but the entity is disabled.",
	overridden: "Another policy denies it, or a template does not match.",
};

/** Spell out invisible characters, with which one name could pass for another. */
export const escapeControls = (text) =>
	text.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, (character) => `\\u${character.codePointAt(0).toString(16).padStart(4, "0")}`);

export const Lines = (first, second) =>
	h("div", null, h("div", null, first), second && h("div", { class: "muted" }, second));

export const Verdict = (access) =>
	h("span", { title: VERDICT_HINTS[access] }, Badge(access === "allowed" ? "ok" : "", formatLabel(access)));

/** Return the cells of one page. It looks up the capabilities of only those rows that are drawn. */
export function createPrincipalCells() {
	const isReadable = new Map();
	let queue = [];
	async function loadQueued() {
		const paths = queue;
		queue = [];
		const can = await loadCapabilities(paths);
		for (const path of paths) isReadable.set(path, can(path, "read"));
		redraw();
	}
	function Link(path, text, className = "") {
		if (path && !isReadable.has(path)) {
			isReadable.set(path, false);
			if (queue.push(path) === 1) queueMicrotask(() => loadQueued().catch(() => {}));
		}
		const name = escapeControls(text);
		return isReadable.get(path) ? h("a", { class: className, href: link(path) }, name) : name;
	}
	function Principal(name, { kind, entity_id: id, source, created_by: creators }) {
		const path = { entity: ENTITY + id, user: source, role: name, group: name }[kind];
		const details = [formatLabel(kind), kind !== "token" && source !== name && source];
		return Lines(
			Link(path, name),
			escapeControls([...details, creators && `created by ${creators}`].filter(Boolean).join(", ")),
		);
	}
	return { Principal, Policy: (name) => Link(`sys/policies/acl/${name}`, name, "kv-policy") };
}
