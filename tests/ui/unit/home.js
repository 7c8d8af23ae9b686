import { listTasks } from "/ui/pages/home/tasks.js";

const listTitles = (values, failed = []) => listTasks({ values, failed }).map(({ title }) => title);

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
