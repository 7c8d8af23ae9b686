// The only module that uses the browser's storage, which may reach the disk. No secret's value is ever stored.

const PREFIX = "strongroom.";

/** Wrap a storage area. A browser may forbid it or have no space left; the UI then only forgets more. */
function wrapArea(getArea) {
	return {
		load(name) {
			try {
				return JSON.parse(getArea().getItem(PREFIX + name));
			} catch {
				return null;
			}
		},
		/** Store a JSON value, or remove it if it is null. */
		save(name, value) {
			try {
				if (value === null) getArea().removeItem(PREFIX + name);
				else getArea().setItem(PREFIX + name, JSON.stringify(value));
			} catch {
				// See above.
			}
		},
	};
}

const isSessionStorageDisabled = Boolean(document.querySelector('meta[name="disable-session-storage"]'));

/** Preferences that outlive the browser: the theme, the last login method and pinned mounts. */
export const preferences = wrapArea(() => localStorage);

/** State that lasts as long as this tab, unless the server disables it: the login, and recently opened items. */
export const tabState = wrapArea(() => (isSessionStorageDisabled ? null : sessionStorage));
