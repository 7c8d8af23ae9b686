// The invitation that this tab was opened with. Its link has the secret in the fragment, which no server receives.

import { currentRoute, formatRoute } from "../../router.js";
import { sessionEvents } from "../../session.js";

export const ACCOUNT = "auth/token/lookup-self";
export const invitation = { secret: "", methodID: "" };

export const forgetInvitation = () => Object.assign(invitation, { secret: "", methodID: "" });
sessionEvents.addEventListener("logout", forgetInvitation);

export const formatInvitationLink = (origin, namespace, methodID, secret) =>
	`${origin}/ui/${formatRoute(ACCOUNT, { namespace, method: methodID, invitation: secret })}`;

/** Return the secret of a pasted invitation, which may be the whole link. */
export const parseInvitation = (text) =>
	new URLSearchParams(text.split("?")[1]).get("invitation")?.trim() ?? text.trim();

/** Move an invitation from the address bar to memory. */
export function captureInvitation() {
	const { path, query } = currentRoute();
	if (path !== ACCOUNT || !query.invitation) return;
	Object.assign(invitation, { secret: query.invitation, methodID: query.method });
	history.replaceState(null, "", formatRoute(path, { namespace: query.namespace }));
}
