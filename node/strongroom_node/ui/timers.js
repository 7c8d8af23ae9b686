// Work that repeats while a page or a screen is open.

/** Run `task` repeatedly while the tab is visible, until `signal` aborts. The task handles its own errors. */
export function repeat(/** @type {AbortSignal} */ signal, /** @type {number} */ intervalMs, task) {
	setTimeout(async () => {
		if (signal.aborted) return;
		try {
			if (!document.hidden) await task();
		} catch (error) {
			if (!signal.aborted) throw error;
		} finally {
			repeat(signal, intervalMs, task);
		}
	}, intervalMs);
}
