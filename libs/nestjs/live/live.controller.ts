import { Inject, Post, Req, Res } from '@nestjs/common';
import { LiveRoutes, type LiveRequest, type LiveResponse } from './live-routes.js';
import type { LiveRules } from './live-rules.js';

/**
 * The two routes that `@atoll/client/live` uses. Extend it, add `@Controller('live')` and your guards, and define `rules`. `S` is
 * the type of the schema. See docs/guides/browsers.md.
 */
export abstract class LiveController<S = unknown> {
  abstract readonly rules: LiveRules<S>;
  /** With several deployments: the one that has all types of `rules`. Without it, `deploymentOf` chooses one for each request. */
  readonly deployment?: string;

  /** A property, so that a subclass can have a constructor of its own. */
  @Inject(LiveRoutes) private readonly liveRoutes!: LiveRoutes;

  @Post('sync')
  sync(@Req() request: LiveRequest, @Res() response: LiveResponse): Promise<void> {
    return this.liveRoutes.sync(this, request, response);
  }

  @Post('watch')
  watch(@Req() request: LiveRequest, @Res() response: LiveResponse): Promise<void> {
    return this.liveRoutes.watch(this, request, response);
  }
}
