/**
 * When a region is lost, DNS sends its users to a service in another region. They bring session tokens with
 * writes that this region may never get, and that service has never called the lost region. A load whose
 * requests each start a new session cannot show what they wait for.
 */
import { AtollError, type AtollClient, type Session } from '@atoll/client';
import type { LoadClients } from './load-clients.js';

/** The name of their requests in `expect` and in the report. */
export const movingUsersOperation = 'users who move';

/** Users who write in one region, and send their next request to a service in another one. */
export interface MovingUsersPlan<S> {
  /**
   * The region that the drill loses. Partition it first, so that it has writes that the others are missing.
   */
  readonly from: string;
  /** The only region of the service that they move to. */
  readonly to: string;
  /** What a user does in `from`. The drill does not measure it. */
  readonly before: (session: Session<S>) => Promise<unknown>;
  /**
   * Her request in `to`, in a session with the latest token from `before`. After `remove`, a few of these
   * fail with `session_lost_writes`.
   */
  readonly after: (session: Session<S>, turn: number) => Promise<unknown>;
}

export class MovingUsers<S> {
  /** True once `to` was missing a write of a user. Otherwise the drill has not tested their move. */
  hadMissingWrite = false;
  private readonly earlierService: AtollClient<S>;
  private readonly service: AtollClient<S>;
  private token: string | undefined;
  private writing: Promise<void> | undefined;

  constructor(
    readonly plan: MovingUsersPlan<S>,
    clients: Pick<LoadClients<S>, 'only'>,
  ) {
    this.earlierService = clients.only(plan.from);
    this.service = clients.only(plan.to, ({ code }) => (this.hadMissingWrite ||= code === 'not_caught_up'));
  }

  /** One request of a user who has just moved. Meanwhile, the next one writes in `from`. */
  async request(turn: number): Promise<unknown> {
    const { token } = this;
    this.writing ??= this.writeBeforeMove().finally(() => (this.writing = undefined));
    const session = this.service.session({ token });
    try {
      return await this.plan.after(session, turn);
    } catch (error) {
      // A user learns once that her write is lost, and continues with the token of that response.
      const isLost = error instanceof AtollError && error.code === 'session_lost_writes';
      if (isLost && this.token === token) this.token = session.token;
      throw error;
    }
  }

  /** Waits for the last write in `from`. */
  async stop(): Promise<void> {
    await this.writing;
  }

  /** While `from` is down, the users keep the last token that it has issued. */
  private async writeBeforeMove(): Promise<void> {
    const session = this.earlierService.session();
    await this.plan.before(session).then(
      () => (this.token = session.token),
      () => undefined,
    );
  }
}
