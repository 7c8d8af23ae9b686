// Connect a database. The server stores the connection only after a test login.

import { loadCapabilities, read, send } from "../../api.js";
import { Button } from "../../components/basics.js";
import { DropZone, FileButton } from "../../components/files.js";
import { JobForm, PATH_SEGMENT, SelectField, TextField } from "../../components/job_form.js";
import { Page } from "../../components/page.js";
import { announce } from "../../components/status.js";
import { Steps } from "../../components/steps.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { requireUnchanged } from "../../undo.js";
import { SETUP_STEPS } from "./common.js";
import { PRODUCTS, TLS_MODES } from "./products.js";

const VAULT_PREFIX = /^error creating database object: (error verifying connection: )?/;

// The host becomes part of a URL. A pasted URL would store its password there, or replace the chosen encryption.
const HOST = { required: true, pattern: "[^\\/@?#\\(\\)]+", title: "Enter only the host's name or address." };

const getProduct = (state) => PRODUCTS.find(({ plugin }) => plugin === state.plugin);

function buildRequest(mount, state) {
	const product = getProduct(state);
	const address = product.locate({
		host: state.host.trim(),
		port: Number(state.port || product.port),
		database: state.database.trim(),
		tls: state.tls,
		ca: (state.tls === "verify-full" && state.ca.trim()) || undefined,
	});
	const fields = { plugin_name: product.plugin, ...address, username: state.username.trim(), password: state.password };
	return {
		label: "Connect",
		method: "POST",
		path: `${mount.path}config/${state.name.trim() || "NAME"}`,
		body: Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)),
		secrets: ["password"],
		capabilities: ["create"],
	};
}

function CAField(state) {
	const onfile = (text) => (state.ca = text);
	const help = "Only if the server's certificate is from a private CA.";
	const field = TextField(state, "ca", "CA certificate", { tag: "textarea", rows: 1, help });
	return h("div", { key: "ca" }, DropZone({ onfile }, field, FileButton({ onfile })));
}

function Fields(state) {
	const product = getProduct(state);
	const products = PRODUCTS.map(({ plugin, title }) => [plugin, title]);
	const Row = (key, ...fields) => h("div", { class: "engine-row", key }, fields);
	return [
		Row(
			"product",
			SelectField(state, "plugin", "Product", products),
			TextField(state, "name", "Connection name", { ...PATH_SEGMENT, placeholder: "shop" }),
		),
		Row(
			"server",
			TextField(state, "host", "Host", { ...HOST, placeholder: "db.example.com" }),
			TextField(state, "port", "Port", { type: "number", min: 1, max: 65535, placeholder: product.port }),
		),
		product.hasDatabase && TextField(state, "database", "Database", { required: true }),
		Row(
			"account",
			TextField(state, "username", "Username", { required: true }),
			TextField(state, "password", "Password", { required: true, type: "password", autocomplete: "new-password" }),
		),
		h(
			"p",
			{ class: "help engine-note" },
			`An account only for this connection, which creates the users. ${product.needs}`,
		),
		SelectField(state, "tls", "Encryption", Object.entries(TLS_MODES)),
		state.tls === "verify-full" && CAField(state),
	];
}

/** Open the form. With `isFirst`, it is the first step of the mount's setup. */
export function openConnect(page, isFirst) {
	const { mount, header, can } = page;
	const state = { plugin: PRODUCTS[0].plugin, tls: "verify-full", isSaved: false };
	for (const name of ["name", "host", "port", "database", "username", "password", "ca"]) state[name] = "";
	async function submit() {
		const request = buildRequest(mount, state);
		const name = state.name.trim();
		if ((await loadCapabilities([request.path]))(request.path, "read"))
			await requireUnchanged(() => read(request.path), null, name);
		await send({ ...request, basis: null }).catch((error) => {
			throw Object.assign(error, { message: error.message.replace(VAULT_PREFIX, "The connection was not saved: ") });
		});
		state.isSaved = true;
		announce(`Connected to ${name}.`);
		const next = `${mount.path}roles/{name}`;
		if (can(next, "create")) navigate(next, { connection: name, view: isFirst ? "setup" : null });
		else navigate(mount.path);
	}
	page.guard(() => !state.isSaved && Boolean(state.name || state.host || state.password));
	const others = Button({ kind: "quiet", href: link(`${mount.path}config/{name}`, { view: "all" }) }, "All options");
	return () =>
		Page(
			{ ...header, requests: () => [buildRequest(mount, state)] },
			isFirst ? Steps(SETUP_STEPS, 0) : h("h2", null, "Connect a database"),
			JobForm({ state, action: "Test and save", submit, others }, Fields(state)),
		);
}
