// Decide when a certificate's expiry deserves a warning. This module does no I/O.

export const DAY_MS = 86_400_000;
export const URGENT_DAYS = 7;
/** A program renews a certificate with a TTL of up to a week. The extra day allows for a backdated `not_before`. */
const SHORT_LIFETIME_MS = 8 * DAY_MS;
/** The agent renews a certificate after 85 to 95% of its lifetime, so it is late only in the rest. */
const SHORT_LIFETIME_SHARE = 0.05;
const LONG_LIFETIME_SHARE = 0.25;

/**
 * Return whether a certificate expires within `days`, and has used most of its lifetime.
 * @param {string} notBefore
 * @param {string} notAfter
 * @param {number} days
 */
export function isRenewalDue(notBefore, notAfter, days, now = Date.now()) {
	const lifetimeMs = Date.parse(notAfter) - Date.parse(notBefore);
	const share = lifetimeMs < SHORT_LIFETIME_MS ? SHORT_LIFETIME_SHARE : LONG_LIFETIME_SHARE;
	return Date.parse(notAfter) - now < Math.min(days * DAY_MS, share * lifetimeMs);
}
