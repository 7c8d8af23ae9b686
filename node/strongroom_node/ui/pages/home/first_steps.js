// The first steps in a new cluster or namespace. Each disappears when it is done.

import { list, PREVIEW } from "../../api.js";
import { catalog } from "../../catalog.js";
import { Icon } from "../../components/basics.js";
import { Section } from "../../components/page.js";
import { h, redraw } from "../../render.js";
import { link } from "../../router.js";
import { session } from "../../session.js";
import { ENTITY, isApplication } from "../people/directory.js";

const POLICY = "sys/policies/acl/name";
const MOUNT = "sys/mounts/name";
/** With more mounts of a kind, the cluster is not new, and its lists are not worth a request each. */
const MOUNTS_MAX = 5;
const ENTITIES_MAX = 20;
const SIGN_ON_TYPES = ["oidc", "ldap", "okta", "radius", "github"];
const APPLICATION_TYPES = ["approle", "kubernetes", "jwt", "aws", "azure", "gcp"];

const findMounts = (types, isAuth) =>
	catalog.mounts.filter((mount) => mount.isAuth === isAuth && types.includes(mount.type));
const listStores = () => findMounts(["kv", "generic"], false);
const listSecretPaths = () =>
	listStores().map(({ path, options }) => (options?.version === "2" ? `${path}metadata/` : path));
const listRolePaths = () => findMounts(APPLICATION_TYPES, true).map(({ path }) => `${path}role/`);

/** Return the paths whose capabilities `openFirstSteps` needs. */
export const listStepPaths = () => [
	...[POLICY, MOUNT, ENTITY, "identity/entity"],
	...[listSecretPaths(), listRolePaths()].flatMap((paths) => paths.slice(0, MOUNTS_MAX)),
];

async function areEmpty(paths, can, signal) {
	if (paths.length > MOUNTS_MAX || !paths.every((path) => can(path, "list"))) return false;
	const lists = await Promise.all(paths.map((path) => list(path, { limit: 1 }, signal, PREVIEW)));
	return lists.every(({ keys }) => !keys.length);
}

async function isAlone(can, signal) {
	if (findMounts(SIGN_ON_TYPES, true).length || !can(ENTITY, "list") || !can("identity/entity", "update")) return false;
	const { keys, key_info: entities } = await list(ENTITY, { limit: ENTITIES_MAX }, signal, PREVIEW);
	return (
		keys.length < ENTITIES_MAX && keys.every((id) => id === session.token.entity_id || isApplication(entities[id]))
	);
}

function listSteps(can, signal) {
	const [store] = listStores();
	const hasNoPeople = isAlone(can, signal).catch(() => false);
	return [
		{
			title: "Store a secret",
			text: store ? `Type its keys, or import a .env file, in ${store.path}` : "Start by enabling a key/value engine.",
			icon: "key",
			href: store ? link(store.path, { view: "edit" }) : link("sys/mounts", { type: "kv-v2" }),
			isOpen: can(MOUNT, "update") && areEmpty(listSecretPaths(), can, signal),
		},
		{
			title: "Add a person",
			text: "Give a colleague a login and policies.",
			icon: "user",
			href: link("identity/entity"),
			isOpen: hasNoPeople,
		},
		{
			title: "Set up single sign-on",
			text: "Or let people log in through OIDC or LDAP.",
			icon: "group",
			href: link("sys/connect/"),
			isOpen: can(POLICY, "update") && hasNoPeople,
		},
		{
			title: "Connect an application",
			text: "Deliver secrets to a service with the agent.",
			icon: "box",
			href: link("sys/connect/application"),
			isOpen: can(POLICY, "update") && can(MOUNT, "update") && areEmpty(listRolePaths(), can, signal),
		},
	];
}

const Card = ({ title, text, icon, href }) =>
	h(
		"li",
		{ key: title },
		h(
			"a",
			{ class: "card", href },
			h("span", { class: "tile" }, Icon(icon)),
			h("div", null, h("strong", null, title), h("p", { class: "help" }, text)),
			Icon("next"),
		),
	);

/**
 * Start checking the steps. One that the token may not take or check is not among those `remaining`.
 * @param {(path: string, ...capabilities: string[]) => boolean} can
 * @param {AbortSignal} signal
 */
export function openFirstSteps(can, signal) {
	const steps = listSteps(can, signal);
	const firstSteps = {
		remaining: [],
		view: () =>
			firstSteps.remaining.length > 0 &&
			Section({ title: "First steps" }, h("ul", { class: "cards home-steps" }, firstSteps.remaining.map(Card))),
	};
	Promise.all(steps.map((step) => Promise.resolve(step.isOpen).catch(() => false))).then((areOpen) => {
		firstSteps.remaining = steps.filter((_, index) => areOpen[index]);
		redraw();
	});
	return firstSteps;
}
