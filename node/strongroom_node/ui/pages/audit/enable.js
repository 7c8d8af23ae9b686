// The dialog that enables an audit device.

import { write } from "../../api.js";
import { Button } from "../../components/basics.js";
import { openDialog } from "../../components/dialog.js";
import { JobForm, SelectField, TextField } from "../../components/job_form.js";
import { createMapRows } from "../../components/map_rows.js";
import { announce } from "../../components/status.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";

/** Each type's title, and the option that says where it writes. */
export const TYPES = {
	file: {
		title: "File",
		option: "file_path",
		label: "File path",
		placeholder: "/var/log/strongroom/audit.log",
		help: "Each node writes its own file, in a directory that its audit_file_dirs setting allows.",
	},
	socket: { title: "Socket", option: "address", label: "Address", placeholder: "logs.example.com:9090" },
	http: { title: "HTTP", option: "uri", label: "URI", help: "The HTTP or HTTPS address of your log collector." },
	syslog: { title: "Syslog", option: "facility", label: "Facility", placeholder: "AUTH", required: false },
};

/** @param {string} base */
export function enableDevice(base) {
	const state = { type: "file", name: "", description: "" };
	const others = createMapRows({
		id: "options",
		label: "Options",
		help: "Such as max_bytes and max_files, prefix, socket_type or headers.",
	});
	async function submit(close) {
		const { type, description } = state;
		const name = state.name.trim() || type;
		const target = state[TYPES[type].option]?.trim();
		const options = { ...others.read(), ...(target && { [TYPES[type].option]: target }) };
		await write(`${base}/${name}`, { type, description, options });
		close();
		announce(`Enabled ${name}.`);
		reload();
	}
	return openDialog("Enable an audit device", (close) => {
		const { title: _, option, label, ...control } = TYPES[state.type];
		const choices = Object.entries(TYPES).map(([type, { title }]) => [type, title]);
		return JobForm(
			{ state, action: "Enable", submit: () => submit(close), others: Button({ onclick: () => close() }, "Cancel") },
			SelectField(state, "type", "Type", choices),
			TextField(state, option, label, { class: "mono", required: true, ...control }),
			TextField(state, "name", "Name", { placeholder: state.type }),
			TextField(state, "description", "Description"),
			h("details", null, h("summary", null, "More options"), others.view()),
			h(
				"p",
				{ class: "muted" },
				"Every request in every namespace is recorded from now on. If a node cannot spool its records, it rejects requests.",
			),
		);
	});
}
