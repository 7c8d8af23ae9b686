// Secret sync: the destinations, and the secrets of one. The generated editor creates and changes a destination.

import { openGenerated } from "../engine_header.js";
import { openDestination } from "./destination.js";
import { openDestinations } from "./destinations.js";
import { DESTINATIONS } from "./stores.js";

export default async function openSync(page) {
	const [type, name] = page.path.slice(DESTINATIONS.length).split("/");
	if (!name) return openDestinations(page);
	if (name === "{name}" || page.query.view === "edit") return openGenerated(page);
	return openDestination(page, { type, name });
}
