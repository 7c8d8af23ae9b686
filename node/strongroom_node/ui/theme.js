// The color scheme: the system's, or the one that the user chose.

import { preferences } from "./storage.js";

export const THEMES = [
	["", "System"],
	["light", "Light"],
	["dark", "Dark"],
];

export const currentTheme = () => document.documentElement.dataset.theme ?? "";

export function setTheme(theme) {
	document.documentElement.dataset.theme = theme;
	preferences.save("theme", theme || null);
}

export const restoreTheme = () => setTheme(preferences.load("theme") ?? "");
