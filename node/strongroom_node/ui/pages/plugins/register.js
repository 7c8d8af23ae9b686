// The form that registers a plugin binary, or a new version of one.

import { write } from "../../api.js";
import { Notice } from "../../components/basics.js";
import { openDialog } from "../../components/dialog.js";
import { FileButton } from "../../components/files.js";
import { JobForm, PATH_SEGMENT, SelectField, TextField } from "../../components/job_form.js";
import { announce } from "../../components/status.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";

export const CATALOG = "sys/plugins/catalog";
export const KINDS = { secret: "Secrets engine", auth: "Auth method", database: "Database" };

const splitLines = (text) => text.split("\n").filter((line) => line.trim());

/** Fill the form from a local copy of the binary. The file is not uploaded. */
async function readBinary(form, file) {
	const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", await file.arrayBuffer()));
	form.sha256 = Array.from(digest, (byte) => byte.toString(16).padStart(2, "0")).join("");
	form.command = file.name;
	const [, kind, name] =
		file.name.match(/^(?:vault|openbao)-plugin-(secret|auth|database)s?-(.+?)(?:[-_]v?\d+\.\d.*)?$/) ?? [];
	if (kind && !form.name) Object.assign(form, { kind, name });
}

function Effect(form, plugins) {
	const others = plugins.filter(({ type, name }) => type === form.kind && name === form.name.trim());
	if (others.some((plugin) => !plugin.builtin && !plugin.package))
		return Notice(
			"info",
			"If this version is registered already, it is replaced and restarts. Enter its arguments and environment again, or they are removed.",
		);
	return (
		others.length > 0 &&
		Notice("warning", "New mounts of this type may then use this binary instead of the built-in plugin.")
	);
}

/** Show the form. `plugins` are the catalog's current entries. */
export function registerPlugin(plugins) {
	const form = { kind: "secret", name: "", command: "", sha256: "", version: "", args: "", env: "", namespaces: "" };
	async function submit(close) {
		const name = form.name.trim();
		const namespaces = form.namespaces.split(/[\s,]+/).filter(Boolean);
		await write(`${CATALOG}/${form.kind}/${name}`, {
			command: form.command.trim(),
			sha256: form.sha256.trim(),
			version: form.version.trim(),
			args: splitLines(form.args),
			env: splitLines(form.env),
			...(namespaces.length > 0 && { allowed_namespaces: namespaces }),
		});
		close();
		announce(`Registered ${name}.`);
		reload();
	}
	const Optional = () =>
		h(
			"details",
			null,
			h("summary", null, "Version, arguments and namespaces"),
			h(
				"div",
				{ class: "fields" },
				TextField(form, "version", "Version", { placeholder: "The one that the plugin reports" }),
				TextField(form, "args", "Arguments", { tag: "textarea", help: "One in each line. Process lists show them." }),
				TextField(form, "env", "Environment", {
					tag: "textarea",
					class: "masked",
					help: "One KEY=value in each line. They cannot be read again.",
				}),
				TextField(form, "namespaces", "Allowed namespaces", {
					placeholder: "team, team/*",
					help: "Besides root, for all versions. Left empty, the list is unchanged.",
				}),
			),
		);
	openDialog("Register a plugin", (close) =>
		JobForm(
			{ state: form, action: "Register", submit: () => submit(close) },
			h("p", null, "The binary must be in the plugin_directory of every node. It runs as the server's user."),
			// Browsers have SubtleCrypto only over HTTPS and on localhost.
			crypto.subtle &&
				FileButton({ isBinary: true, onfile: (_, file) => readBinary(form, file) }, "Fill in from a local copy"),
			SelectField(form, "kind", "Type", Object.entries(KINDS)),
			TextField(form, "name", "Name", PATH_SEGMENT),
			TextField(form, "command", "File name", { required: true }),
			TextField(form, "sha256", "SHA-256", { required: true, class: "mono" }),
			Optional(),
			Effect(form, plugins),
		),
	);
}
