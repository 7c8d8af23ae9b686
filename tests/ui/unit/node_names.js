import { cacheNodeNames, formatNode, formatNodesIn } from "/ui/node_names.js";

const [FIRST, SECOND] = ["1", "2"].map((digit) => `${digit.repeat(8)}-0000-4000-8000-000000000000`);

function listNames(...members) {
	cacheNodeNames(members.map(([id, api, cluster]) => ({ node_id: id, api_address: api, cluster_address: cluster })));
	return members.map(([id]) => formatNode(id));
}

export function onlyAGeneratedIDIsReplacedByAnAddress(assertEqual) {
	const members = [
		[FIRST, "https://[::1]:8200"],
		[`east-${SECOND}`, "https://b:8200"],
	];
	assertEqual(listNames(...members), ["[::1]:8200", `east-${SECOND}`]);
	assertEqual(formatNodesIn(`${FIRST} cannot reach ${SECOND}`), `[::1]:8200 cannot reach ${SECOND}`);
	assertEqual(formatNode(SECOND), "22222222…");
}

export function nodesThatShareAnAddressKeepDistinctNames(assertEqual) {
	const balancer = "https://balancer:8200";
	assertEqual(listNames([FIRST, balancer, "https://a:8201"], [SECOND, balancer, "https://b:8201"]), [
		"a:8201",
		"b:8201",
	]);
	assertEqual(listNames([FIRST, balancer, "https://a:8201"], [SECOND, balancer, "https://a:8201"]), [
		"11111111…",
		"22222222…",
	]);
	assertEqual(listNames([FIRST, "", ""]), ["11111111…"]);
}
