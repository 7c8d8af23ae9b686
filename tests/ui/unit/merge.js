import { mergeNames, mergeObjects } from "/ui/merge.js";

export function changesToDifferentKeysAreBothKept(assertEqual) {
	assertEqual(mergeObjects({ a: 1, b: 1, c: 1, d: 1 }, { a: 2, b: 1, d: 1 }, { a: 1, b: 3, c: 1, e: 4 }), {
		merged: { a: 2, b: 3, e: 4 },
		conflicts: [],
	});
}

export function onlyDifferentChangesToOneKeyConflict(assertEqual) {
	const base = { same: 1, changed: 1, removed: 1 };
	const edited = { same: 2, changed: 2, added: 2, removed: 2 };
	assertEqual(mergeObjects(base, edited, { same: 2, changed: 3, added: 3 }), {
		merged: edited,
		conflicts: ["added", "changed", "removed"],
	});
}

export function additionsAndRemovalsOfBothSidesApplyToAList(assertEqual) {
	assertEqual(mergeNames(["a", "b", "c"], ["b", "c", "mine"], ["a", "b", "theirs"]), ["b", "theirs", "mine"]);
}
