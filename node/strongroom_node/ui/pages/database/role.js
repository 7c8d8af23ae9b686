// Create a role from a preset, and add it to the roles that its connection allows.

import { list, loadCapabilities, read, remove, send } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { CodeView, createCodeEditor } from "../../components/code_editor.js";
import { createDuration } from "../../components/duration.js";
import { JobForm, PATH_SEGMENT, runWithRollback, SelectField, TextField } from "../../components/job_form.js";
import { Page } from "../../components/page.js";
import { announce, reportErrors } from "../../components/status.js";
import { Steps } from "../../components/steps.js";
import { checkDocument } from "../../field_values.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { requireUnchanged } from "../../undo.js";
import { openGenerated } from "../engine_header.js";
import { allowsRole, readIfAllowed, SETUP_STEPS } from "./common.js";
import { findProduct } from "./products.js";

const CUSTOM = "Custom statements";
const ACL_WARNING = "GRANT ... ON ALL TABLES[^;]*;? ?"; // the preset's help states this limit
const NOT_ALLOWED_WARNING = "allowed_roles of the connection [^;]*;? ?"; // the next request adds the role

const listPresets = (state) => findProduct(state.connection)?.presets ?? [];
const getPreset = (state) => listPresets(state).find(({ title }) => title === state.access);
const getStatements = (state) => getPreset(state)?.build(state.scope.trim()) ?? state.editor.value;
const needsAllowing = (state) => Boolean(state.connection) && !allowsRole(state.connection, state.name.trim());

function selectPreset(state, title) {
	const [previous, statements] = [getPreset(state), state.editor ? getStatements(state) : ""];
	state.access = title;
	const preset = getPreset(state);
	const url = state.connection?.connection_details.connection_url ?? "";
	if (preset && preset.scope !== previous?.scope) state.scope = preset.initial(url);
	const language = /** @type {"sql" | "json"} */ (findProduct(state.connection)?.language ?? "sql");
	state.editor = createCodeEditor({
		id: "role-statements",
		label: "Creation statements",
		language,
		value: statements,
		rows: 4,
	});
}

async function selectConnection({ mount, signal }, state, name) {
	state.connectionName = name;
	const path = `${mount.path}config/${name}`;
	const [connection, can] = await Promise.all([readIfAllowed(path, signal), loadCapabilities([path])]);
	if (state.connectionName !== name) return;
	Object.assign(state, { connection, canAllow: can(path, "update"), access: null, editor: null });
	selectPreset(state, listPresets(state)[0]?.title ?? CUSTOM);
}

function buildRequests(mount, state) {
	const name = state.name.trim() || "NAME";
	const body = {
		db_name: state.connectionName,
		creation_statements: [getStatements(state)],
		default_ttl: state.ttl.value,
		max_ttl: state.maxTTL.value,
	};
	const allowed = { allowed_roles: [...(state.connection?.allowed_roles ?? []), name] };
	return [
		{ label: "Create the role", method: "POST", path: `${mount.path}roles/${name}`, body, capabilities: ["create"] },
		needsAllowing(state) &&
			state.canAllow && {
				label: "Allow the role",
				method: "POST",
				path: `${mount.path}config/${body.db_name}`,
				body: allowed,
			},
	];
}

async function saveRole({ mount, signal }, state) {
	checkDocument(getStatements(state));
	const name = state.name.trim();
	const path = `${mount.path}roles/${name}`;
	const isReadable = (await loadCapabilities([path]))(path, "read");
	if (isReadable) await requireUnchanged(() => read(path), null, name);
	// The write replaces the list, which may have grown since the page opened.
	state.connection = await readIfAllowed(`${mount.path}config/${state.connectionName}`, signal);
	const [create, allow] = buildRequests(mount, state);
	const expected = [getPreset(state) && ACL_WARNING, allow && NOT_ALLOWED_WARNING].filter(Boolean);
	await runWithRollback(async (onFailure) => {
		await send({ ...create, basis: null, ownWarnings: new RegExp(expected.join("|"), "g") });
		if (isReadable) onFailure("role", () => remove(path));
		if (allow) await send(allow);
	});
	announce(`Created ${name}.`);
}

function Fields(page, state, names) {
	const preset = getPreset(state);
	const titles = [...listPresets(state).map(({ title }) => title), CUSTOM];
	const onConnection = reportErrors((event) => selectConnection(page, state, event.target.value));
	const onAccess = (event) => selectPreset(state, event.target.value);
	const Row = (key, ...fields) => h("div", { class: "engine-row", key }, fields);
	return [
		Row(
			"name",
			TextField(state, "name", "Role name", { ...PATH_SEGMENT, placeholder: "reporting" }),
			SelectField(state, "connectionName", "Connection", names, { oninput: onConnection }),
		),
		Row(
			"access",
			SelectField(state, "access", "Access", titles, { oninput: onAccess }),
			preset && TextField(state, "scope", preset.scope, { required: true }),
		),
		preset?.help && h("p", { class: "help engine-note" }, preset.help),
		preset
			? h(
					"div",
					{ class: "field", key: "preview" },
					h("strong", null, "Runs for each user"),
					CodeView(getStatements(state), findProduct(state.connection).language),
				)
			: state.editor.view(),
		Row("ttl", state.ttl.view(), state.maxTTL.view()),
		needsAllowing(state) &&
			(state.canAllow
				? h("p", { class: "help" }, `The role is added to the allowed roles of ${state.connectionName}.`)
				: Notice("warning", `The role works only after it is added to the allowed roles of ${state.connectionName}.`)),
	];
}

export async function openRoleForm(page) {
	const { mount, header, query, signal } = page;
	const { keys: names } = await list(`${mount.path}config`, null, signal);
	if (!names.length) return openGenerated(page);
	const state = {
		name: "",
		isSaved: false,
		ttl: createDuration({ id: "role-ttl", label: "TTL", value: "1h" }),
		maxTTL: createDuration({ id: "role-max-ttl", label: "Max TTL, with renewals", value: "24h" }),
	};
	await selectConnection(page, state, names.includes(query.connection) ? query.connection : names[0]);
	async function submit() {
		await saveRole(page, state);
		state.isSaved = true;
		const next = `${mount.path}creds/${state.name.trim()}`;
		if ((await loadCapabilities([next]))(next, "read")) navigate(next, { view: query.view });
		else navigate(mount.path);
	}
	page.guard(() => !state.isSaved && Boolean(state.name));
	const others = Button({ kind: "quiet", href: link(page.path, { view: "all" }) }, "All options");
	return () =>
		Page(
			{ ...header, requests: () => buildRequests(mount, state) },
			query.view === "setup" ? Steps(SETUP_STEPS, 1) : h("h2", null, "Create a role"),
			JobForm({ state, action: "Create role", submit, others }, Fields(page, state, names)),
		);
}
