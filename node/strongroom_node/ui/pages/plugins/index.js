// The plugin catalog: the registered binaries with their versions and mounts, and the built-in plugins.

import { loadCapabilities, read, remove, send, write } from "../../api.js";
import { catalog, hasEndpoint, refreshMounts } from "../../catalog.js";
import { Badge, Button } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { Empty, Page, Section } from "../../components/page.js";
import { announce } from "../../components/status.js";
import { Properties, Table } from "../../components/table.js";
import { h } from "../../render.js";
import { currentNamespace, link, reload } from "../../router.js";
import { CATALOG, KINDS, registerPlugin } from "./register.js";

const PINS = "sys/plugins/pins";
const RELOAD = "sys/plugins/reload";
const NEW_PLUGIN = `${CATALOG}/secret/new`; // stands for any name when the capabilities are looked up
const CHECKSUM_CHARACTERS = 12;
const RESTART = "The plugin restarts, which fails its requests in flight.";

const locate = (base, { type, name }) => `${base}/${type}/${name}`;
const describe = ({ name, version }) => `${name} ${version}`.trim();

/** Confirm a change and apply it. */
async function change({ title, text, action, request, done, kind = "primary" }) {
	if (!(await confirmAction({ title, text, action, kind, run: request }))) return;
	announce(done);
	reload();
}

const pin = (plugin) =>
	change({
		title: `Pin ${describe(plugin)}?`,
		text: `All mounts and connections of this plugin, in all namespaces, then run this version. ${RESTART}`,
		action: "Pin",
		request: () => write(locate(PINS, plugin), { version: plugin.version }),
		done: `Pinned ${describe(plugin)}.`,
	});

const unpin = (plugin) =>
	change({
		title: `Unpin ${plugin.name}?`,
		text: `Each mount and connection returns to its own version. ${RESTART}`,
		action: "Unpin",
		request: () => remove(locate(PINS, plugin)),
		done: `Unpinned ${plugin.name}.`,
	});

const restart = (plugin) =>
	change({
		title: `Restart ${plugin.name}?`,
		text: "All its versions restart, in all namespaces. This fails their requests in flight.",
		action: "Restart",
		request: () => write(locate(RELOAD, plugin)),
		done: `Restarted ${plugin.name}.`,
	});

function deregister(plugin) {
	const paths = listMounts(plugin).map(({ path }) => path);
	return change({
		title: `Deregister ${describe(plugin)}?`,
		text: [
			paths.length > 0 && h("p", null, h("strong", null, `It serves ${paths.join(", ")}.`)),
			"After its next restart, its mounts and connections in all namespaces reject requests. They keep their data ",
			"and leases until you register it again.",
		],
		action: "Deregister",
		kind: "danger",
		request: () => send({ method: "DELETE", path: locate(CATALOG, plugin), query: { version: plugin.version } }),
		done: `Deregistered ${describe(plugin)}.`,
	});
}

/** List the mounts of this namespace that run one version. A built-in engine of the same name has no checksum. */
const listMounts = ({ type, name, version, sha256 }) =>
	catalog.mounts.filter(
		(mount) =>
			type === (mount.isAuth ? "auth" : "secret") &&
			mount.type === name &&
			mount.running_sha256 === sha256 &&
			mount.running_plugin_version === version,
	);

function Mounts(plugin) {
	const links = listMounts(plugin).map(({ path }) => h("a", { href: link(path) }, path));
	return links.length ? h("div", { class: "row" }, links) : "–";
}

function Versions(versions, { can, isPinned }) {
	function Actions(plugin) {
		const pinPath = locate(PINS, plugin);
		const name = describe(plugin);
		const onclick = () => deregister(plugin);
		return h(
			"div",
			{ class: "actions" },
			isPinned(plugin)
				? can(pinPath, "delete") && Button({ onclick: () => unpin(plugin) }, "Unpin")
				: [
						Boolean(plugin.version) &&
							can(pinPath, "update") &&
							Button({ "aria-label": `Pin ${name}`, onclick: () => pin(plugin) }, "Pin"),
						can(locate(CATALOG, plugin), "delete", "sudo") &&
							Button({ kind: "quiet", icon: "trash", label: `Deregister ${name}`, onclick }),
					],
		);
	}
	const [first] = versions;
	const canRestart = can(locate(RELOAD, first), "update");
	return Section(
		{
			title: [first.name, " ", Badge("", KINDS[first.type])],
			actions:
				canRestart && Button({ "aria-label": `Restart ${first.name}`, onclick: () => restart(first) }, "Restart"),
		},
		h(
			"div",
			{ class: "plugins-versions" },
			Table({
				label: `Versions of ${first.name}`,
				rows: versions.toReversed(),
				key: ({ version }) => version,
				columns: [
					{
						title: "Version",
						cell: (plugin) =>
							h("div", { class: "row" }, plugin.version || "Unversioned", isPinned(plugin) && Badge("info", "Pinned")),
					},
					{
						title: "SHA-256",
						cell: ({ sha256 }) => h("code", { title: sha256 }, `${sha256.slice(0, CHECKSUM_CHARACTERS)}…`),
					},
					first.type !== "database" && { title: "Mounts in this namespace", cell: Mounts },
					{ title: "Actions", class: "end", cell: Actions },
				],
			}),
		),
	);
}

function PluginNames(plugins, summary) {
	const Names = (kind) =>
		h(
			"div",
			{ class: "row" },
			plugins.filter(({ type }) => type === kind).map(({ name }) => h("code", { class: "chip" }, name)),
		);
	return h(
		"details",
		null,
		h("summary", null, summary),
		Properties(Object.entries(KINDS).map(([kind, title]) => [title, Names(kind)])),
	);
}

export default async function openPlugins(page) {
	const [{ detailed }] = await Promise.all([read(CATALOG, {}, page.signal), refreshMounts()]);
	const builtIn = detailed.filter(({ builtin }) => builtin);
	const installed = detailed.filter((plugin) => plugin.package);
	const external = detailed.filter((plugin) => !plugin.builtin && !plugin.package);
	const paths = external.flatMap((plugin) => [CATALOG, PINS, RELOAD].map((base) => locate(base, plugin)));
	// Other namespaces only see the plugins that the root namespace has opened to them.
	const can = hasEndpoint(PINS) ? await loadCapabilities([PINS, NEW_PLUGIN, ...paths]) : () => false;
	const pins = external.length && can(PINS, "read") ? (await read(PINS, {}, page.signal)).pinned_versions : [];
	const isPinned = (plugin) => pins.some((other) => other.type === plugin.type && describe(other) === describe(plugin));
	const registerButton =
		can(NEW_PLUGIN, "update", "sudo") &&
		Button({ kind: "primary", icon: "plus", onclick: () => registerPlugin(detailed) }, "Register a plugin");
	const text = currentNamespace()
		? "An administrator of the root namespace registers plugins, and opens them to this namespace."
		: "Strongroom runs Vault's plugin binaries. First put the file into the plugin_directory of every node.";
	return () =>
		Page(
			{
				title: "Plugins",
				requests: () => [{ label: "List the plugins", method: "GET", path: CATALOG, cli: ["plugin", "list"] }],
				actions: external.length > 0 && registerButton,
			},
			external.length
				? [...Map.groupBy(external, (plugin) => locate("", plugin)).values()].map((versions) =>
						Versions(versions, { can, isPinned }),
					)
				: Empty({ title: "No external plugins", text, action: registerButton }),
			installed.length > 0 && PluginNames(installed, "Plugins of Python packages"),
			PluginNames(builtIn, `${builtIn.length} built-in plugins`),
		);
}
