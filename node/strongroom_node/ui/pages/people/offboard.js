// Offboarding a person: the plan, its confirmation, and the report of what to rotate.

import { OWN_WARNINGS, read, write } from "../../api.js";
import { Muted, Notice } from "../../components/basics.js";
import { confirmAction, openDialog } from "../../components/dialog.js";
import { Failure, Placeholder, Section, Time } from "../../components/page.js";
import { announce } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { pluralize } from "../../format.js";
import { h, redraw } from "../../render.js";
import { reload } from "../../router.js";
import { describeUncovered } from "../audit/coverage.js";
import { formatName, formatTypedName } from "./directory.js";

export const OFFBOARD = "sys/offboard/";
const POLL_MILLISECONDS = 1000;

const SURVIVING_TOKENS_MAX = 10;

const REVOKED = { tokens: "token", child_tokens: "child token", leases: "leased secret" };
const WITHDRAWN = {
	shares: "share",
	wrapped_responses: "wrapped response",
	requests: "open request",
	approvals: "approval",
};

/** Format the plan's counts. A count is null if the caller may not see it. */
const formatCounts = (counts, nouns) =>
	Object.entries(nouns)
		.map(([kind, noun]) => (counts[kind] === null ? `any ${noun}s` : pluralize(counts[kind], noun)))
		.join(", ");

/** Name the tokens that outlive their creator. The caller may not see them all, so the sentence is always there. */
export function SurvivingTokens(tokens = []) {
	const Token = ({ display_name: name, policies, last_time: created, expire_time: expiry }) =>
		h(
			"li",
			null,
			h("code", null, name),
			` with ${policies.join(", ")}, created `,
			Time(created),
			expiry ? [", expires ", Time(expiry)] : ", never expires",
		);
	const more = tokens.length - SURVIVING_TOKENS_MAX;
	return [
		" Any orphan tokens that they created keep working until you revoke them.",
		tokens.length > 0 &&
			h("ul", null, tokens.slice(0, SURVIVING_TOKENS_MAX).map(Token), more > 0 && h("li", null, `and ${more} more`)),
	];
}

export async function offboardPerson(entity) {
	const path = OFFBOARD + entity.id;
	const plan = await read(path, { report: false });
	if (!plan) return reload(); // the entity was deleted
	let warnings = [];
	const isDone = await confirmAction({
		title: `Offboard ${formatName(entity)}?`,
		text: [
			plan.is_self && h("strong", null, "This is you: your session ends, and you cannot log in again. "),
			`This disables the entity, and revokes ${formatCounts(plan.holdings, REVOKED)} and their own batch tokens.`,
			` It withdraws ${formatCounts(plan.holdings, WITHDRAWN)}.`,
			SurvivingTokens(plan.surviving_tokens),
		],
		action: "Offboard",
		name: formatTypedName(entity),
		async run() {
			const response = await write(path, { force: plan.is_self }, null, OWN_WARNINGS);
			warnings = response.warnings ?? [];
			let { state } = response.data;
			while (state === "revoking" && !plan.is_self) {
				await new Promise((resolve) => setTimeout(resolve, POLL_MILLISECONDS));
				({ state } = await read(`${path}/status`));
			}
		},
	});
	if (!isDone) return;
	if (!plan.is_self) await showReport(entity, warnings);
	reload();
	announce(`Offboarded ${formatName(entity)}.`);
}

/** Open the report, which changes nothing. Resolves when its dialog is closed. */
export function showReport(entity, warnings = []) {
	const state = { report: null, error: null };
	read(OFFBOARD + entity.id)
		.then(
			(report) => Object.assign(state, { report }),
			(error) => Object.assign(state, { error }),
		)
		.then(redraw);
	return openDialog(`What ${formatName(entity)} may still know`, () =>
		h(
			"div",
			{ class: "stack" },
			warnings.map((warning) => Notice("warning", warning)),
			state.error ? Failure(state.error) : state.report ? Report(state.report) : Placeholder(),
		),
	);
}

function Report(report) {
	const { secrets_to_rotate: secrets, surviving_credentials: credentials, limitations } = report;
	const Rows = (title, rows, columns) =>
		Section({ title }, rows.length ? Table({ label: title, rows, columns }) : Muted("None found"));
	return [
		report.uncovered?.length > 0 &&
			Notice(
				"warning",
				report.uncovered.map((row) => h("p", null, describeUncovered(row))),
			),
		report.next_steps?.length > 0 &&
			Section(
				{ title: "What to do" },
				h(
					"ol",
					null,
					report.next_steps.map((text) => h("li", null, text)),
				),
			),
		Rows("Secrets to rotate", secrets, [
			{ title: "Path", cell: (row) => (row.source ? `${row.path} (seen at ${row.source})` : row.path) },
			{
				title: "Status",
				cell: (row) => (row.keys?.length ? `${row.status} (known: ${row.keys.join(", ")})` : row.status),
			},
			{ title: "Last access", cell: (row) => Time(row.last_time) },
			{ title: "Last changed", cell: (row) => (row.updated_time ? Time(row.updated_time) : Muted("Unknown")) },
		]),
		Rows("Credentials that may outlive them", credentials, [
			{ title: "Path or lease ID", cell: (row) => row.lease_id || row.path },
			{ title: "Kind", cell: (row) => row.kind },
			{ title: "Created", cell: (row) => Time(row.last_time) },
		]),
		report.requests_to_review?.length > 0 &&
			Rows("Requests to review", report.requests_to_review, [
				{ title: "Path", cell: (row) => row.path },
				{ title: "Operation", cell: (row) => row.operation },
				{ title: "Last request", cell: (row) => Time(row.last_time) },
			]),
		Section(
			{ title: "What this report cannot see" },
			h(
				"ul",
				null,
				limitations.map((text) => h("li", null, text)),
			),
		),
	];
}
