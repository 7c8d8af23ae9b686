// Who an enforcement would lock out, with a button that enrolls each of them.

import { Badge, Button, Notice } from "../../components/basics.js";
import { Section } from "../../components/page.js";
import { reportErrors } from "../../components/status.js";
import { pluralize } from "../../format.js";
import { session } from "../../session.js";
import { createFilteredTable, formatSearchText, Logins, PersonLink } from "../people/common.js";
import { computeCoverage, isPasskeyMethod } from "./coverage.js";
import { enroll } from "./enroll.js";
import { invite } from "./passkey_admin.js";

export const countPeople = (people) => pluralize(people.length, "person", "people");

/** Compute the effect of an enforcement, and return `{view, lockedOut}`. `lockedOut` is null if the token cannot know. */
export async function openReview(enforcement, { methods, canEnroll, canInvite, signal }) {
	const coverage = await computeCoverage(enforcement, methods, signal).catch((error) => {
		if (error.status !== 403) throw error;
		return { deniedPath: error.request.path };
	});
	if ("deniedPath" in coverage) {
		const text = `Your token may not list ${coverage.deniedPath}, so this page cannot show who is locked out.`;
		return { lockedOut: null, view: () => Notice("warning", text) };
	}
	const review = { lockedOut: coverage.lockedOut, canSelfEnroll: coverage.canSelfEnroll, view: null };
	const chosen = methods.filter(({ id }) => enforcement.mfa_method_ids.includes(id));
	const totp = chosen.find(({ type }) => type === "totp");
	function Action(person) {
		if (!person.id) return Badge("", "Needs an entity first");
		if (!totp) {
			const onclick = reportErrors(() => invite(chosen.find(isPasskeyMethod), person));
			return canInvite && Button({ "aria-label": `Invite ${person.title}`, onclick }, "Invite");
		}
		const onclick = reportErrors(async () => {
			if (await enroll(totp.id, person)) review.lockedOut = review.lockedOut.filter((other) => other !== person);
		});
		return canEnroll && Button({ "aria-label": `Enroll ${person.title}`, onclick }, "Enroll");
	}
	const table = createFilteredTable({
		label: "People who are not enrolled",
		searchText: formatSearchText,
		columns: [
			{ title: "Not enrolled", cell: PersonLink },
			{ title: "Logins", cell: Logins },
			{ title: "Actions", class: "end", cell: Action },
		],
	});
	const coversMounts = enforcement.auth_method_accessors.length + enforcement.auth_method_types.length > 0;
	review.view = () =>
		Section(
			{ title: `Applies to ${countPeople(coverage.covered)}` },
			Summary(coverage, review.lockedOut),
			!coverage.isComplete &&
				Notice("warning", "Your token may not read all of the groups, so people are missing here."),
			coversMounts &&
				!coverage.hasService &&
				!coverage.canSelfEnroll &&
				Notice("info", "People who have never logged in to these auth methods must be added and enrolled first."),
			review.lockedOut.length > 0 && table(review.lockedOut),
		);
	return review;
}

function Summary({ covered, hasService, canSelfEnroll }, lockedOut) {
	if (hasService) return Notice("info", "The MFA service knows who is enrolled. Check there who would be locked out.");
	if (!lockedOut.length) return covered.length > 0 && Notice("ok", "All of them are enrolled.");
	if (canSelfEnroll)
		return Notice(
			"info",
			`Not enrolled: ${countPeople(lockedOut)}. Those without any second factor enroll at their next login.`,
		);
	const hasSelf = lockedOut.some(({ id }) => id && id === session.token.entity_id);
	return Notice(
		"warning",
		`${countPeople(lockedOut)} cannot log in until enrolled${hasSelf ? ", including you" : ""}.`,
	);
}
