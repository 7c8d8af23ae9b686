// The auth mount of a guide: a new one, or one that is configured already and only gets another role.

import { loadCapabilities, PREVIEW, read, remove, write } from "../../api.js";
import { catalog, findMount, refreshMounts } from "../../catalog.js";
import { Notice } from "../../components/basics.js";
import { TextField } from "../../components/job_form.js";
import { isEqual } from "../../diff.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { requireUnchanged } from "../../undo.js";
import { cleanUp } from "../../warnings.js";
import { ensureMount, parseName } from "./resources.js";
import { removeFieldNames } from "./test_login.js";

/** Return whether a mount has a configuration. An LDAP mount without one returns the defaults. */
export const isConfigured = (config) =>
	Boolean(config) && !(config.url === "ldap://127.0.0.1" && !config.userdn && !config.upndomain);

async function readConfigs(types, signal) {
	const paths = catalog.mounts.filter((mount) => mount.isAuth && types.includes(mount.type)).map(({ path }) => path);
	const can = await loadCapabilities(paths.map((path) => `${path}config`));
	const readable = paths.filter((path) => can(`${path}config`, "read"));
	const configs = await Promise.all(readable.map((path) => read(`${path}config`, null, signal, PREVIEW)));
	return new Map(readable.flatMap((path, index) => (isConfigured(configs[index]) ? [[path, configs[index]]] : [])));
}

/**
 * Load the mounts of a connection's types. `view(...fields)` draws the path, and the fields of the configuration unless
 * the mount has one. `configure(buildConfig)` enables the mount and writes that configuration, but never over another.
 * `getReusedConfig()` returns the configuration that the mount had before this run, if any.
 * @param {any} page
 * @param {{title: string, types: string[]}} connection
 * @param {{name: string, help: string, isListed?: boolean}} options `isListed` offers the mount on the login page.
 */
export async function loadAuthMount(page, { title, types }, { name, help, isListed = false }) {
	const configured = await readConfigs(types, page.signal);
	const state = { mount: page.query.mount ?? name, isSaved: false, written: null, stored: null };
	const getName = () => state.mount.trim().toLowerCase().replace(/\/$/, "");
	const getPath = () => `auth/${getName()}/`;
	const isReused = () => configured.has(getPath());
	async function configure(buildConfig) {
		const path = getPath();
		if (!findMount(path)) parseName(getName(), "The mount path");
		if (isReused()) return;
		const config = buildConfig();
		const readConfig = () => read(`${path}config`);
		// After Back. A write replaces the whole configuration, with credentials that cannot be read and so not merged.
		if (isEqual(config, state.written)) return;
		if (state.isSaved) await requireUnchanged(readConfig, state.stored, `The configuration of ${path}`);
		await refreshMounts();
		const isNew = !findMount(path);
		await ensureMount(path, types, { description: title, config: isListed ? { listing_visibility: "unauth" } : {} });
		try {
			if (!state.isSaved && isConfigured(await readConfig()))
				throw new Error(`${path} has a configuration already. Choose another path, or reload this page.`);
			await write(`${path}config`, config);
		} catch (error) {
			if (isNew && error.status === 400) await cleanUp(() => remove(`sys/${path.slice(0, -1)}`).then(refreshMounts));
			const reason = error.body?.data?.reason;
			if (reason) error.message = `The issuer cannot be used: ${removeFieldNames(reason)}`;
			throw error;
		}
		Object.assign(state, { isSaved: true, written: config, stored: await readConfig() });
	}
	const view = (...fields) => [
		TextField(state, "mount", "Mount path", { required: true, readonly: state.isSaved, help }),
		isReused()
			? Notice(
					"info",
					`${getPath()} is connected already, and keeps `,
					h("a", { href: link(`${getPath()}config`) }, "its configuration"),
					". Continue to grant more access, or enter another path for a new connection.",
				)
			: fields,
	];
	const formatPolicyName = (role) => `${getName()}-${role}`.toLowerCase().replace(/[^\p{L}\p{N}_-]+/gu, "-");
	return { view, configure, getName, getPath, formatPolicyName, getReusedConfig: () => configured.get(getPath()) };
}
