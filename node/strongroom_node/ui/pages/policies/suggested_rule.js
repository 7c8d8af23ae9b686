// Add the rule that Explain access suggests: by default to a policy that only the caller holds.

import { loadCapabilities, read, remove, writeOnto } from "../../api.js";
import { Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { TextDiff } from "../../components/diff.js";
import { retryIfChanged } from "../../merge.js";
import { h } from "../../render.js";
import { offerRevert, requireUnchanged } from "../../undo.js";
import { ENTITY, formatName, formatTypedName } from "../people/directory.js";
import { listHolderNames } from "./holders.js";
import { isJSON } from "./rules.js";
import { BASE, readText, replaceText } from "./store.js";

/** @typedef {{name: string, label: string, entity?: any}} Target A policy. With `entity`, it is that entity's own. */

const NAME_CHARACTERS_MAX = 40;

export const Verdict = ({ allowed, summary }, prefix = "") =>
	Notice(allowed ? "ok" : "danger", prefix, h("strong", null, summary));

async function findOwnPolicy(entityID) {
	const path = ENTITY + entityID;
	const entity = (await loadCapabilities([path]))(path, "read", "update") && (await read(path));
	if (!entity) return null;
	const readable = formatTypedName(entity)
		.toLowerCase()
		.replace(/[^a-z0-9]+/g, "-")
		.slice(0, NAME_CHARACTERS_MAX);
	// The ID keeps two people with similar names apart.
	return {
		name: `only-${readable}-${entity.id.slice(0, 8)}`,
		label: `A policy only for ${formatName(entity)}`,
		entity,
	};
}

/** Return the policies that were created for an entity, that nothing else names, and that the token may delete. */
export async function listOwnPolicies(entity) {
	const names = entity.policies.filter(
		(name) => name.startsWith("only-") && name.endsWith(`-${entity.id.slice(0, 8)}`),
	);
	const can = await loadCapabilities(names.map((name) => BASE + name));
	const holders = await Promise.all(names.map((name) => listHolderNames(name, `identity/entity/name/${entity.name}`)));
	return names.filter((name, index) => can(BASE + name, "delete") && holders[index]?.length === 0);
}

/**
 * Return the policies to which the token can add a rule for a caller: first the entity's own, if it has an entity.
 * @type {(names: string[], entityID?: string) => Promise<Target[]>}
 */
export async function listTargets(names, entityID) {
	const own = entityID && (await findOwnPolicy(entityID));
	const shared = names.filter((name) => name !== "root" && name !== own?.name).map((name) => ({ name, label: name }));
	const targets = own ? [own, ...shared] : shared;
	const can = await loadCapabilities(targets.map(({ name }) => BASE + name));
	return targets.filter(({ name }) => can(BASE + name, "read", "update", ...(names.includes(name) ? [] : ["create"])));
}

async function loadAudience(/** @type {Target} */ { name, entity }) {
	if (name === "default")
		return Notice("warning", "Nearly every token has the policy default, and gets this access too.");
	const holders = await listHolderNames(name, entity && `identity/entity/name/${entity.name}`);
	if (entity && !holders?.length) return Notice("info", `Only ${formatName(entity)} gets this access.`);
	const everyone = `Every token with the policy ${name} gets this access.`;
	if (!holders) return Notice("warning", everyone, " Your token may not list who holds it.");
	return Notice("warning", everyone, holders.length > 0 && ` Its holders are ${holders.join(", ")}.`);
}

function appendRule(name, text, rule) {
	if (isJSON(text ?? "")) throw new Error(`The policy ${name} is JSON. Add the rule in its editor.`);
	return `${[text?.trimEnd(), rule.trimEnd()].filter(Boolean).join("\n\n")}\n`;
}

/** Add a policy to an entity's own, or remove it. Resolves to whether that changed anything. */
const setAttached = (entity, name, isAttached) => retryIfChanged(() => writeAttached(entity, name, isAttached));

async function writeAttached(entity, name, isAttached) {
	const current = await read(ENTITY + entity.id);
	if (!current) throw new Error(`${formatName(entity)} was deleted in the meantime.`);
	if (current.policies.includes(name) === isAttached) return false;
	const others = current.policies.filter((other) => other !== name);
	await writeOnto(current, ENTITY + entity.id, { policies: isAttached ? [...others, name] : others });
	return true;
}

/**
 * Show the effect of adding `rule` to a policy and who gains by it, and save on confirmation. `explainWith(texts)`
 * explains the request under proposed policies, and `onchange` is called after the save and after its undo.
 * @param {{target: Target, rule: string, explainWith: (texts: object) => Promise<any>, onchange: () => unknown}} options
 */
export async function previewRule({ target, rule, explainWith, onchange }) {
	const { name, entity } = target;
	const shown = await readText(name);
	const proposed = appendRule(name, shown, rule);
	const [audience, outcome] = await Promise.all([loadAudience(target), explainWith({ [name]: proposed })]);
	async function addRule() {
		const before = await readText(name);
		if (before === null && !entity) throw new Error(`${name} was deleted in the meantime.`);
		// An earlier attempt may have written the rule, but failed to attach the policy.
		if (before?.includes(rule.trimEnd())) return { before, after: before };
		const after = appendRule(name, before, rule);
		await replaceText(name, before, after);
		return { before, after };
	}
	async function run() {
		// The rule repeats what the caller's other rules grant and restrict, so it must still fit them.
		await requireUnchanged(async () => (await explainWith({})).suggested_rule, rule, "The caller's access");
		const { before, after } = await retryIfChanged(addRule);
		const isNewlyAttached = entity && (await setAttached(entity, name, true));
		async function revert() {
			if (isNewlyAttached) await setAttached(entity, name, false);
			await (before === null ? remove(BASE + name) : replaceText(name, after, before));
		}
		await offerRevert({
			name,
			path: BASE + name,
			staysOnPage: true,
			text: `Saved policy ${name}.`,
			effect: "Undo removes the rule.",
			read: () => readText(name),
			revert,
			afterUndo: onchange,
		});
	}
	const text = [audience, Verdict(outcome, "With this change: "), TextDiff(shown ?? "", proposed)];
	if (await confirmAction({ title: `Preview of ${name}`, text, action: "Save policy", kind: "primary", run }))
		await onchange();
}
