import { listTasks } from "/ui/pages/home/tasks.js";
import { DAY_MS, isRenewalDue } from "/ui/pages/pki/expiry.js";

const listTitles = (values, failed = []) => listTasks({ values, failed }).map(({ title }) => title);

export function renewalIsDueOnlyAfterMostOfTheLifetime(assertEqual) {
	const format = (days) => new Date(days * DAY_MS).toISOString();
	const check = (lifetimeDays, ...ages) =>
		ages.map((age) => isRenewalDue(format(0), format(lifetimeDays), 7, age * DAY_MS));
	assertEqual(check(1, 0, 0.94, 0.96, 2), [false, false, true, true]);
	assertEqual(check(7.001, 6.6, 6.7), [false, true]);
	assertEqual(check(12, 8.9, 9.1), [false, true]);
	assertEqual(check(365, 357, 359), [false, true]);
}

export function decidedRequestsAreNoTasks(assertEqual) {
	const approvals = { requests: [{ status: "denied", can_authorize: true }] };
	assertEqual(listTitles({ approvals, certificates: { expiring: [], isPartial: true } }), []);
}

export function approvalsCertificatesAndFailedChecksAreTasks(assertEqual) {
	const values = {
		approvals: { requests: [{ status: "pending", can_authorize: true, request_path: "a" }] },
		certificates: { expiring: [{ common_name: "a" }, { names: ["b"] }], isPartial: true },
	};
	assertEqual(listTitles(values, ["backups"]), [
		"1 request waits for your approval",
		"At least 2 certificates expire within a week",
		"Some checks failed",
	]);
}
