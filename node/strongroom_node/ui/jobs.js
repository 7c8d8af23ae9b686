// Keep each action of the user under the login and in the namespace in which it started.
//
// A job is an event handler that is still running (see render.js), so a handler must return the promise of its work.
// No request says which job has sent it. The context of all requests therefore changes only between jobs: the shell
// waits for them before it opens another namespace, and when a login ends, app.js waits before it opens the next screen.
// The latter is short, because the context's signal has aborted their requests, dialogs and waits for a rate limit.

/**
 * The namespace that the shell has opened, and a signal that aborts when the shell closes.
 * @typedef {{namespace: string, signal: AbortSignal}} JobContext
 */

const running = new Set();
/** @type {JobContext} */
let context = { namespace: "", signal: AbortSignal.abort() };

export const hasJobs = () => running.size > 0;

export const setJobContext = (/** @type {JobContext} */ value) => (context = value);

/** Return the current context, or null outside the shell. A context outlasts its shell until its last job has ended. */
export const getJobContext = () => (context.signal.aborted && !hasJobs() ? null : context);

/** Count `promise` as a job until it settles. Screens outside the shell, such as the login, have no jobs. */
export function addJob(/** @type {Promise<unknown>} */ promise) {
	if (context.signal.aborted) return;
	const job = Promise.allSettled([promise]).then(() => running.delete(job));
	running.add(job);
}

/** Resolve once no job is running. */
export async function waitForJobs() {
	while (hasJobs()) await Promise.all(running);
}
