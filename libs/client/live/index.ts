/** `@atoll/client/live`: live objects and lists for a browser. docs/guides/browsers.md explains them. */
import { createBrowserEnvironment, type LiveOptions } from './browser.js';
import { createLive } from './create-live.js';
import type { Live } from './types.js';

export { AtollError } from '../base/errors.js';
export { serverTime } from '../base/operations-of.js';
export type { LiveOptions } from './browser.js';
export type { Subscribable } from './observable.js';
export type * from './types.js';

/**
 * Connects a tab to the `LiveController` of its service, and sends the changes that earlier tabs have left.
 * `S` is the type of the schema: `connectLive<typeof schema>(…)`. Call it once for each user. In server-side
 * rendering it sends nothing.
 *
 * @throws AtollError `invalid_request` without a user, or with another `schema` than the file of the CLI
 *
 * @example
 * ```ts
 * import { connectLive } from '@atoll/client/live';
 * import type schema from './atoll.config.js';
 *
 * const live = connectLive<typeof schema>({ url: '/live', user: 'ada' });
 * const cart = live.cart('42');
 * cart.subscribe(() => console.log(cart.current().value));
 * cart.update({ coupon: 'SPRING' }); // also works offline
 * ```
 */
export function connectLive<S = unknown>(options: LiveOptions<NoInfer<S>>): Live<S> {
  return createLive(createBrowserEnvironment(options), options.user, options.schema);
}
