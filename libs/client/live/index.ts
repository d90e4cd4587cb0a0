/** `@atoll/client/live`: live objects and lists for a page. docs/guides/browsers.md explains them. */
import { createBrowserEnvironment, type LiveOptions } from './browser.js';
import { createLive } from './create-live.js';
import type { Live } from './types.js';

export { AtollError } from '../errors.js';
export type { LiveOptions } from './browser.js';
export type { Subscribable } from './observable.js';
export type * from './types.js';

/**
 * Connects a page to the `LiveController` of its service, and sends the changes that earlier pages have left. `D` is the type of the
 * declaration: `connectLive<typeof declaration>(…)`. Call it once for each person. In server-side rendering it sends nothing.
 *
 * @throws AtollError `invalid_request` without a person
 */
export function connectLive<D = unknown>(options: LiveOptions): Live<D> {
  return createLive(createBrowserEnvironment(options), options.person);
}
