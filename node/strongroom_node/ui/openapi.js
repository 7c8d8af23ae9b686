// Turn a mount's OpenAPI document into endpoints, and classify each as one of five page types:
//
//   list      can be listed                      settings  can be read and written, and is in no list
//   item      one name of a list                 view      can only be read
//   action    everything else, including a read with side effects or a required query field

const isParameter = (segment) => /^\{\w+\}$/.test(segment);
const parentOf = (template) => template.slice(0, template.lastIndexOf("/"));

/** Describe a field: its schema, plus `name`, `required`, and our extensions under shorter names. */
export function describeField(name, schema, required, mountPath = "") {
	const of = schema["x-strongroom-of"];
	const display = schema["x-vault-displayAttrs"]; // from a plugin that is built with Vault's SDK
	return {
		...schema,
		enum: schema.enum ?? schema["x-strongroom-options"],
		label: schema["x-strongroom-label"] ?? display?.name,
		topic: display?.group,
		syntax: schema["x-strongroom-syntax"],
		checkedUnless: schema["x-strongroom-checked-unless"],
		isDuration: Boolean(schema["x-strongroom-duration"]),
		name,
		required,
		description: schema.description?.replaceAll("`", ""),
		isSecret: schema.format === "password" || Boolean(schema["x-strongroom-secret"]),
		hasNoEffect: /^Accepted for compatibility|^(Accepted, but |Stored, but )?has no effect/i.test(
			schema.description ?? "",
		),
		isCommon: Boolean(schema["x-strongroom-common"]),
		isBase64: Boolean(schema["x-strongroom-base64"]),
		isCommaSeparated: schema.type === "array" && Boolean(schema["x-strongroom-comma-separated"]),
		of: of && (of.startsWith("/") ? of.slice(1) : mountPath + of),
	};
}

function describeEndpoint(document, mountPath, url, item) {
	const describeParameters = (parameters = []) =>
		parameters.map((each) =>
			describeField(each.name, { ...each.schema, description: each.description }, each.required, mountPath),
		);
	const describeBody = (body) => {
		const schema = document.components.schemas[body?.content?.["application/json"]?.schema.$ref.split("/").at(-1)];
		return Object.entries(schema?.properties ?? {}).map(([name, each]) =>
			describeField(name, each, schema.required?.includes(name), mountPath),
		);
	};
	const isUsable = (field) => !field.deprecated && !field["x-strongroom-support"];
	const list = item.get?.parameters.find(({ name }) => name === "list");
	const inputs = describeBody(item.post?.requestBody);
	const parameters = describeParameters(item.parameters).map((field) => ({
		...field,
		isParameter: true,
		default: undefined,
	}));
	const declaredResponse = [...describeBody(item.get?.responses[200]), ...describeBody(item.post?.responses[200])];
	return {
		template: url.slice(1),
		description: item.description.replaceAll("`", ""),
		parameters,
		fields: inputs.filter(isUsable),
		deprecatedFields: inputs.filter((field) => field.deprecated && !field["x-strongroom-support"]),
		queryFields: describeParameters(item.get?.parameters).filter((field) => field.name !== "list" && isUsable(field)),
		// A response field that has the name of an input is that input's value.
		responseFields: [...declaredResponse, ...parameters, ...inputs],
		declaredResponse,
		title: item["x-strongroom-title"],
		button: item["x-strongroom-button"],
		topics: item["x-strongroom-topics"],
		columns: item["x-strongroom-columns"],
		offeredIf: item["x-strongroom-offered-if"],
		isUnlisted: Boolean(item["x-strongroom-unlisted"]),
		isShownOnce: Boolean(item["x-strongroom-shown-once"]),
		canList: Boolean(list),
		canRead: Boolean(item.get) && !list?.required,
		canWrite: Boolean(item.post),
		canDelete: Boolean(item.delete),
		needsSudo: Boolean(item["x-vault-sudo"]),
		needsCreate: Boolean(item["x-vault-createSupported"]),
		isPublic: Boolean(item["x-vault-unauthenticated"]),
		hasETag: Boolean(item["x-strongroom-etag"]),
		isSetting: Boolean(item["x-strongroom-setting"]),
		keepsOmittedFields: Boolean(item["x-strongroom-keeps-omitted-fields"]),
		hasSideEffects: Boolean(item["x-strongroom-side-effects"]),
	};
}

// The items of `keys` are `keys/{name}` or `key/{name}`.
function findList(endpoint, endpoints) {
	if (!isParameter(endpoint.template.split("/").at(-1))) return undefined;
	const parent = parentOf(endpoint.template);
	return [parent, `${parent}s`]
		.map((template) => endpoints.find((each) => each.canList && each.template === template))
		.find(Boolean);
}

function classify(endpoint) {
	const { canRead, canWrite, template, fields, queryFields } = endpoint;
	if (endpoint.hasSideEffects) return "action";
	if (endpoint.list && canRead) return "item";
	if (endpoint.canList && (canRead || !canWrite)) return "list";
	if (!canRead) return "action";
	if (!canWrite) return queryFields.some(({ required }) => required) ? "action" : "view";
	const isLookup = queryFields.some(({ name }) => fields.some((field) => field.name === name));
	return endpoint.isSetting || !(isLookup || isParameter(template.split("/").at(-1))) ? "settings" : "action";
}

/** Return the endpoints of the mount at `mountPath`. An item has its `list`, and a list its `item`. */
export function describeMount(document, mountPath) {
	const endpoints = Object.entries(document.paths)
		.filter(([url]) => url.startsWith(`/${mountPath}`))
		.map(([url, item]) => describeEndpoint(document, mountPath, url, item));
	for (const endpoint of endpoints) {
		endpoint.list = findList(endpoint, endpoints);
		endpoint.type = classify(endpoint);
		if (endpoint.list) endpoint.list.item ??= endpoint;
	}
	return endpoints;
}

/** Return `{endpoint, values}` for a path. A literal segment beats a parameter; `{name}` leaves a parameter open. */
export function matchEndpoint(endpoints, path) {
	const segments = path.replace(/\/$/, "").split("/");
	const matches = endpoints.flatMap((endpoint) => {
		const parts = endpoint.template.split("/");
		// The name of an item may contain slashes.
		const given =
			endpoint.type === "item" && segments.length > parts.length
				? [...segments.slice(0, parts.length - 1), segments.slice(parts.length - 1).join("/")]
				: segments;
		if (parts.length !== given.length || parts.some((part, index) => !isParameter(part) && part !== given[index]))
			return [];
		const values = parts.flatMap((part, index) =>
			isParameter(part) && !isParameter(given[index]) ? [[part.slice(1, -1), given[index]]] : [],
		);
		const rank = Number(given !== segments) + parts.map((part) => Number(isParameter(part))).join("");
		return { endpoint, values: Object.fromEntries(values), rank };
	});
	return matches.sort((a, b) => a.rank.localeCompare(b.rank))[0];
}

/** Replace the parameters of a template that have a value. */
export const fillTemplate = (template, values) => template.replace(/\{(\w+)\}/g, (open, name) => values[name] || open);

// AppRole repeats each field of a role as a path of its own.
const repeatsField = ({ type, canDelete, template }, item) =>
	(type === "view" || (type === "settings" && canDelete)) &&
	item.responseFields.some(({ name }) => template.endsWith(`}/${name.replaceAll("_", "-")}`));

// Unauthenticated paths are those of protocols: logins, ACME, OCSP. Programs call them, not people.
const isForPeople = (endpoint) => !endpoint.isUnlisted && (!endpoint.isPublic || endpoint.canList);

// `sign/{name}/{algorithm}` only moves a field of `sign/{name}` into the URL.
function isVariant(endpoint, endpoints) {
	const base = endpoint.template.replace(/(\/\{\w+\})+$/, "");
	return (
		endpoint.type !== "item" &&
		endpoints.some(
			(other) =>
				other.type === endpoint.type &&
				other.template.startsWith(base) &&
				endpoint.template.startsWith(`${other.template}/{`),
		)
	);
}

const normalize = (template) => template.replace(/\{\w+\}/g, "{}");
const isBelowItem = (endpoint, endpoints) =>
	endpoints.some(
		({ type, template }) => type === "item" && normalize(endpoint.template).startsWith(`${normalize(template)}/`),
	);

/** Return `{endpoint, parameter}` for each endpoint that acts on an item: those below it, and those that refer to its list. */
export function listRelated(item, endpoints) {
	const related = endpoints.filter((each) => each !== item && isForPeople(each) && !isVariant(each, endpoints));
	return related.flatMap((endpoint) => {
		if (endpoint.template.startsWith(`${item.template}/`)) {
			return repeatsField(endpoint, item) ? [] : { endpoint, parameter: item.parameters.at(-1).name, isBelow: true };
		}
		const reference = endpoint.parameters.findLast(({ of }) => of === item.list.template);
		// What is below another item belongs to that one, such as `issuer/{issuer_ref}/issue/{role}`.
		return reference && !endpoint.list && !isBelowItem(endpoint, endpoints)
			? { endpoint, parameter: reference.name }
			: [];
	});
}

/** Return the endpoints for a mount's overview: all but items and what is below them. */
export function listTopLevel(endpoints) {
	const isAlias = (list) =>
		!list.item && endpoints.some((other) => other.item && `${other.template}s` === list.template);
	return endpoints.filter(
		(endpoint) =>
			!endpoint.list &&
			isForPeople(endpoint) &&
			!isVariant(endpoint, endpoints) &&
			!(endpoint.canList && isAlias(endpoint)) &&
			!isBelowItem(endpoint, endpoints),
	);
}
