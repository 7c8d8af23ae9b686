// The passkeys of one person in one method.

import { Badge, Muted } from "../../components/basics.js";
import { Time } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { h } from "../../render.js";

/** Draw `passkeys`, with the buttons that `Actions(passkey)` returns. */
export const PasskeyTable = (label, passkeys, Actions) =>
	passkeys.length
		? Table({
				label,
				rows: passkeys,
				key: ({ id }) => id,
				columns: [
					{
						title: "Name",
						cell: ({ name, synced }) => h("span", { class: "row" }, name, synced && Badge("", "Synced")),
					},
					{ title: "Added", cell: (row) => Time(row.creation_time) },
					{ title: "Last used", cell: (row) => (row.last_used_time ? Time(row.last_used_time) : Muted("Never")) },
					{ title: "Actions", class: "end", cell: (row) => h("div", { class: "actions" }, Actions(row)) },
				],
			})
		: h("p", { class: "muted" }, "No passkey yet.");
