// A form that writes the rules for a path, including the several that a KV version 2 folder needs.

import { catalog } from "../../catalog.js";
import { Button, Field, Options } from "../../components/basics.js";
import { h, redraw } from "../../render.js";
import { createPathCompleter } from "./completion.js";
import { buildRules, CAPABILITIES, findRuleMount, isKV, isVersioned, KV_LEVELS } from "./rules.js";

const SUGGESTIONS_MAX = 10;

function Capabilities(selected) {
	const Choice = (name) =>
		Field({
			id: `capability-${name}`,
			label: name,
			type: "checkbox",
			checked: selected.has(name),
			onchange: () => selected.delete(name) || selected.add(name),
		});
	return h(
		"div",
		{ class: "field", role: "group", "aria-labelledby": "capabilities-label" },
		h("strong", { id: "capabilities-label" }, "Capabilities"),
		h("div", { class: "policy-capabilities" }, CAPABILITIES.map(Choice)),
	);
}

function describePath(path, mount) {
	if (isVersioned(mount) && /^(data|metadata)\//.test(path.slice(mount.path.length)))
		return "Leave out data/ and metadata/ here, unless a folder has that name.";
	if (path.endsWith("/")) return "Includes everything below this path.";
	return isKV(mount) && !path.endsWith("*") ? "One secret. End with / for a folder." : "";
}

/**
 * Return the view of the builder. `onadd` receives the choice (see `buildRules`).
 * @param {{signal: AbortSignal, onadd: (choice: any) => void}} options
 */
export function createBuilder({ signal, onadd }) {
	const complete = createPathCompleter({ isAPIPath: false, signal });
	const state = { typed: "", level: "Read", capabilities: new Set(["read"]), suggestions: [] };
	const getPath = () => state.typed.trim().replace(/^\//, "");
	async function setPath(typed) {
		state.typed = typed;
		const path = getPath();
		const suggestions = await complete(path);
		if (path === getPath()) state.suggestions = suggestions.filter((suggestion) => suggestion !== path);
		redraw();
	}
	function getChoice() {
		const capabilities = CAPABILITIES.filter((name) => state.capabilities.has(name));
		return { path: getPath(), level: state.level, capabilities };
	}
	function onsubmit() {
		onadd(getChoice());
		setPath("");
	}
	function Suggestion(path) {
		function onclick() {
			document.getElementById("rule-path").focus();
			setPath(path);
		}
		const text = findRuleMount(getPath(), catalog.mounts) ? path.match(/[^/]*\/?$/)[0] : path;
		return h("button", { type: "button", class: "chip mono", key: path, onclick }, text);
	}
	setPath("");
	return () => {
		const mount = findRuleMount(getPath(), catalog.mounts);
		const onchange = (event) => (state.level = event.target.value);
		return h(
			"form",
			{ class: "card policy-builder", "aria-labelledby": "builder-title", onsubmit },
			h("h2", { id: "builder-title" }, "Add a rule"),
			Field({
				id: "rule-path",
				label: "Path",
				class: "mono",
				required: true,
				value: state.typed,
				help: describePath(getPath(), mount),
				oninput: (event) => setPath(event.target.value),
			}),
			state.suggestions.length > 0 &&
				h(
					"div",
					{ class: "policy-suggestions", role: "group", "aria-label": "Suggestions" },
					state.suggestions.slice(0, SUGGESTIONS_MAX).map(Suggestion),
				),
			isKV(mount)
				? Field(
						{ id: "rule-level", label: "Access", tag: "select", value: state.level, onchange },
						Options(Object.keys(KV_LEVELS)),
					)
				: getPath() && Capabilities(state.capabilities),
			getPath() && h("pre", { class: "policy-preview" }, buildRules(getChoice(), catalog.mounts)),
			h("div", null, Button({ icon: "plus", type: "submit" }, "Add rule")),
		);
	};
}
