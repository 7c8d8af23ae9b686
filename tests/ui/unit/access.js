import { mergeField, selectChanges } from "/ui/merge.js";
import { applyRules, mergePolicy } from "/ui/pages/policies/blocks.js";

const MOUNTS = [
	{ path: "v2/", type: "kv", options: { version: "2" } },
	{ path: "v1/", type: "kv", options: null },
];

export function fieldConflictsOnlyIfBothChangedTheSamePart(assertEqual) {
	const merge = (...values) => Object.values(mergeField(...values));
	assertEqual(merge(1, 2, 1), [2, false]);
	assertEqual(merge(1, 2, 2), [2, false]);
	assertEqual(merge(1, 2, 3), [2, true]);
	assertEqual(merge(null, ["a"], ["b"]), [["b", "a"], false]);
	assertEqual(merge(["a"], ["a", "b"], ["a", "c"], true), [["a", "b"], true]);
	assertEqual(merge({ a: 1 }, { a: 2 }, { a: 1, b: 1 }), [{ a: 2, b: 1 }, false]);
	assertEqual(merge({ a: 1 }, { a: 2 }, { a: 3, b: 1 }), [{ a: 2, b: 1 }, true]);
	assertEqual(selectChanges({ a: null, b: 1, c: 1 }, { a: [], b: 1, c: 0 }), { c: 0 });
}

export function twoRemovalsThatWouldEmptyARestrictionConflict(assertEqual) {
	assertEqual(mergeField(["a", "b"], ["a"], ["b"]), { value: ["a"], isConflict: true });
	assertEqual(mergeField({ a: 1, b: 1 }, { a: 1 }, { b: 1 }), { value: { a: 1 }, isConflict: true });
}

export function replacedLevelKeepsConditionsAndComments(assertEqual) {
	const apply = (text) => applyRules(text, { path: "v1/a", level: "Read", capabilities: [] }, MOUNTS);
	const format = (grant) =>
		`# capabilities = ["x"] }\npath "v1/a" {\n  ${grant}\n  control_group = { factor "f" { controlled_capabilities = ["read"] } }\n}\npath "v1/ab" { capabilities = ["update"] }\n`;
	for (const grant of ['capabilities = [\n"read", # [why]\n"update"]', 'policy = "write"'])
		assertEqual(apply(format(grant)), format('capabilities = ["read"]'));
	assertEqual(apply('path "v1/a" {}'), 'path "v1/a" {\n  capabilities = ["read"]\n}\n');
}

export function folderLevelKeepsADenialOfASharedTool(assertEqual) {
	const denial = 'path "sys/move" { capabilities = ["deny"] }';
	const text = applyRules(denial, { path: "v2/a/", level: "Read, write and delete", capabilities: [] }, MOUNTS);
	assertEqual([text.startsWith(denial), text.match(/sys\/move/g).length], [true, 1]);
}

export function jsonPolicyThatBothChangedConflictsAsAWhole(assertEqual) {
	assertEqual(mergePolicy('path "a" {}', '{"path": {}}', 'path "b" {}'), {
		merged: '{"path": {}}',
		conflicts: ["the JSON document"],
	});
}
