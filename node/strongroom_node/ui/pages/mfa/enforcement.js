// Require MFA in one flow: choose a method and who needs it, enroll those who would be locked out, and enforce it.

import { loadCapabilities, read, remove, write, writeOnto } from "../../api.js";
import { catalog } from "../../catalog.js";
import { Button, Field } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { Page } from "../../components/page.js";
import { createPicker } from "../../components/picker.js";
import { announce } from "../../components/status.js";
import { createRebase, retryIfChanged, selectChanges } from "../../merge.js";
import { GROUPS, mountSource } from "../../references.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { requireUnchanged } from "../../undo.js";
import { listAll, PEOPLE } from "../people/directory.js";
import { ENFORCEMENTS, formatMethod, formatType, METHODS, TOTP, WEBAUTHN } from "./coverage.js";
import { countPeople, openReview } from "./review.js";

const CREATE_TOTP = TOTP.slice(0, -1);
const INVITE = `${WEBAUTHN}admin-invite`;
const NEW_METHOD = "new";
const hasLogin = (mount) => mount.isAuth && mount.type !== "token";

function createTargets(stored, onchange) {
	const types = [
		...new Set([...catalog.mounts.filter(hasLogin).map(({ type }) => type), ...(stored?.auth_method_types ?? [])]),
	];
	const typeSource = {
		key: "auth types",
		noun: "type",
		load: async () => types.map((value) => ({ value, name: value })),
	};
	const pick = (id, label, source, help) => createPicker({ id, label, source, help, values: stored?.[id], onchange });
	return {
		identity_group_ids: pick("identity_group_ids", "Groups", GROUPS),
		identity_entity_ids: pick("identity_entity_ids", "People", PEOPLE),
		auth_method_accessors: pick(
			"auth_method_accessors",
			"Everyone on these auth methods",
			mountSource("accessor", hasLogin),
		),
		auth_method_types: pick("auth_method_types", "Everyone on these types of auth method", typeSource),
	};
}

export async function openEnforcement(page) {
	const { path, signal } = page;
	const isNew = !path.startsWith(ENFORCEMENTS);
	const [stored, methods, can] = await Promise.all([
		isNew ? null : read(path),
		listAll(METHODS),
		loadCapabilities([path, CREATE_TOTP, `${TOTP}admin-generate`, INVITE]),
	]);
	if (!isNew && !stored) throw new Error("This enforcement does not exist.");
	const canCreate = can(CREATE_TOTP, "update");
	const defaults = methods.length === 1 ? [methods[0].id] : !methods.length && canCreate ? [NEW_METHOD] : [];
	const flow = {
		stored,
		rebase: stored && createRebase({ name: stored.name, base: stored, read: () => read(path) }),
		methods,
		canCreate,
		signal,
		canEnroll: can(`${TOTP}admin-generate`, "update"),
		canInvite: can(INVITE, "update"),
	};
	const state = { name: stored?.name ?? "", issuer: "Strongroom", review: null, isDirty: false };
	state.methodIDs = stored?.mfa_method_ids ?? defaults;
	const onchange = () => Object.assign(state, { review: null, isDirty: true });
	const targets = createTargets(stored, onchange);
	const buildBody = () => ({
		mfa_method_ids: state.methodIDs,
		...Object.fromEntries(Object.entries(targets).map(([name, picker]) => [name, picker.values])),
	});
	if (stored) state.review = await openReview(buildBody(), flow);
	page.guard(() => state.isDirty);
	const submit = () => (state.review ? save(state, flow, buildBody()) : check(state, flow, buildBody));
	function Editor() {
		const action = state.review ? (isNew ? "Require MFA" : "Save") : "Check who is affected";
		return JobForm(
			{ state, action, submit, others: Button({ href: link(ENFORCEMENTS) }, "Cancel") },
			isNew && TextField(state, "name", "Name", { required: true, placeholder: "staff" }),
			MethodChoices(state, flow, onchange),
			h(
				"fieldset",
				{ class: "people-choices" },
				h("legend", null, "Who needs it"),
				Object.values(targets).map((picker) => picker.view()),
			),
			state.review?.view(),
		);
	}
	return () =>
		Page(
			{
				title: stored?.name ?? "Require MFA",
				crumbs: [[ENFORCEMENTS, ENFORCEMENTS], [stored?.name ?? ""]],
				requests: () => [{ method: "POST", path: ENFORCEMENTS + state.name.trim(), body: buildBody() }],
				actions:
					stored &&
					can(path, "delete") &&
					Button({ kind: "danger", icon: "trash", onclick: () => deleteEnforcement(state) }, "Delete"),
			},
			isNew || can(path, "update") ? Editor() : state.review.view(),
		);
}

function MethodChoices(state, { methods, canCreate }, onchange) {
	const Choice = (id, label, help) =>
		Field({
			id: `method-${id}`,
			type: "checkbox",
			label,
			help,
			checked: state.methodIDs.includes(id),
			onchange({ target }) {
				state.methodIDs = target.checked ? [...state.methodIDs, id] : state.methodIDs.filter((other) => other !== id);
				onchange();
			},
		});
	return h(
		"fieldset",
		{ class: "people-choices" },
		h("legend", null, "Method"),
		methods.map((method) =>
			Choice(method.id, `${formatMethod(method)} (${method.type === "totp" ? "TOTP" : formatType(method)})`),
		),
		canCreate &&
			Choice(NEW_METHOD, "A new authenticator app method", "Created at the check, so that people can enroll."),
		state.methodIDs.includes(NEW_METHOD) && TextField(state, "issuer", "Name in the app", { required: true }),
		state.methodIDs.includes(NEW_METHOD) &&
			Field({
				id: "self-enrollment",
				type: "checkbox",
				label: "People enroll themselves at their next login",
				help: "Until they have, someone who knows their password could enroll instead.",
				checked: Boolean(state.canSelfEnroll),
				onchange: ({ target }) => (state.canSelfEnroll = target.checked),
			}),
		state.methodIDs.length > 1 && h("p", { class: "help" }, "A login must pass any one of them."),
	);
}

async function createMethod({ issuer, canSelfEnroll }) {
	// A write with the name of an existing method would replace its settings.
	const names = new Set((await listAll(METHODS)).map(({ name }) => name));
	let name = "authenticator";
	for (let number = 2; names.has(name); number++) name = `authenticator-${number}`;
	const settings = { issuer: issuer.trim(), enable_self_enrollment: canSelfEnroll };
	const { data } = await write(CREATE_TOTP, { ...settings, method_name: name });
	return { ...settings, id: data.method_id, name, type: "totp" };
}

/** Return the `changes` to write onto the `current` enforcement, and the `merged` one that results from them. */
async function planWrite(state, { stored, rebase }, body) {
	const name = state.name.trim();
	if (!name || name.includes("/")) throw new Error("The name cannot be blank or contain a slash.");
	if (!stored) await requireUnchanged(() => read(ENFORCEMENTS + name), null, name);
	const { changes, current } = stored ? await rebase(selectChanges(stored, body)) : { changes: body, current: null };
	const merged = Object.fromEntries(Object.keys(body).map((key) => [key, changes[key] ?? current?.[key]]));
	return { changes, current, merged };
}

async function check(state, flow, buildBody) {
	const { mfa_method_ids: methodIDs, ...targets } = buildBody();
	if (!methodIDs.length) throw new Error("Choose a method.");
	if (!Object.values(targets).flat().length) throw new Error("Choose who needs MFA.");
	await planWrite(state, flow, buildBody());
	if (methodIDs.includes(NEW_METHOD)) {
		const method = await createMethod(state);
		flow.methods.push(method);
		state.methodIDs = state.methodIDs.map((id) => (id === NEW_METHOD ? method.id : id));
	}
	const body = buildBody();
	const review = await openReview(body, flow);
	if (JSON.stringify(body) === JSON.stringify(buildBody())) state.review = review;
}

async function save(state, flow, body) {
	const name = state.name.trim();
	const { merged } = await planWrite(state, flow, body);
	// A colleague may have added people or removed a method since the review.
	const isReviewed = !Object.keys(selectChanges(body, merged)).length;
	const review = isReviewed ? state.review : await openReview(merged, { ...flow, methods: await listAll(METHODS) });
	const { lockedOut, canSelfEnroll } = review;
	const run = () =>
		retryIfChanged(async () => {
			const { changes, current } = await planWrite(state, flow, body);
			await writeOnto(current, ENFORCEMENTS + name, changes);
		});
	if (lockedOut?.length && !canSelfEnroll) {
		const text = "Their logins fail until they are enrolled. Their existing tokens stay valid.";
		if (!(await confirmAction({ title: `Lock out ${countPeople(lockedOut)}?`, text, action: "Require anyway", run })))
			return;
	} else await run();
	finish(state, `Saved ${name}.`);
}

async function deleteEnforcement(state) {
	const isDone = await confirmAction({
		title: `Delete ${state.name}?`,
		text: "These logins need no second factor any more, unless another enforcement covers them. Devices stay enrolled.",
		action: "Delete",
		run: () => remove(ENFORCEMENTS + state.name),
	});
	if (isDone) finish(state, `Deleted ${state.name}.`);
}

function finish(state, message) {
	state.isDirty = false;
	navigate(ENFORCEMENTS);
	announce(message);
}
