// The requests and components that the pages of a primary and of a secondary share.

import { send } from "../../api.js";
import { Badge } from "../../components/basics.js";
import { TextField } from "../../components/job_form.js";
import { Time } from "../../components/page.js";
import { formatRoundedSpan } from "../../format.js";
import { h } from "../../render.js";
import { SITES } from "./role.js";

export const DR = "sys/replication/dr/";
export const POLL_INTERVAL_MS = 2000;
export const SWITCHOVER_STEPS = ["Check the secondary", "Demote the primary", "Promote the secondary"];

export const readStatus = async (signal) =>
	(await send({ method: "GET", path: SITES, token: "", namespace: "", signal })).data;

export const isConnected = (link) => link?.connection_status === "connected";

export const formatLag = (seconds) => (seconds < 60 ? `${Number(seconds.toFixed(1))} s` : formatRoundedSpan(seconds));

/** Draw the state of the link to another site. */
export const Connection = (link) => [
	isConnected(link) ? Badge("ok", "Connected") : Badge("warning", "Disconnected"),
	!isConnected(link) && link.last_heartbeat && h("p", { class: "help" }, "Last contact ", Time(link.last_heartbeat)),
	link.last_error && h("p", { class: "help" }, link.last_error),
];

/** Draw the fields `address` and `caFile`, which say how to reach the `other` site. */
export const AccessFields = (form, other) => [
	TextField(form, "address", `Address of the ${other}`, {
		type: "url",
		placeholder: "The api_addr of its nodes",
		help: "Optional, such as its load balancer. The sites must reach each other in both directions.",
	}),
	TextField(form, "caFile", "CA file", {
		placeholder: "The system's CAs",
		help: `Optional. The path of a PEM file on this site's active node, with the CAs of the ${other}.`,
	}),
];

export const ActivationField = (form) =>
	TextField(form, "activation", "Activation token", {
		type: "password",
		required: true,
		help: "Create it on the primary's Sites page, with “Add a secondary”.",
	});

/** Return the body of `secondary/enable` or `secondary/update-primary`. */
export const buildActivation = ({ activation, address = "", caFile = "" }) => ({
	token: activation.trim(),
	primary_api_addr: address.trim(),
	ca_file: caFile.trim(),
});
