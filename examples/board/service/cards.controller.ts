import { setTimeout } from 'node:timers/promises';
import { Body, Controller, Get, HttpException, Inject, Param, Post, Req } from '@nestjs/common';
import { z } from 'zod';
import { AtollError, type ConflictPage, type ConflictSide, type Session } from '@atoll/client';
import { eraseEntity, type RegionClient } from '@atoll/client/admin';
import { AtollSession, InjectAtoll, type InjectedClient } from '@atoll/nestjs';
import {
  isDeleted,
  isOfTeam,
  restoresMax,
  type Boards,
  type Card,
  type Overwritten,
  type User,
} from '../model.js';

export const REGION_CLIENT = Symbol('region client');

type CardConflicts = ConflictPage<Boards['entities']['card']>;
type SignedIn = { readonly user: User };
const newCard = z.object({
  id: z.string(),
  board: z.string(),
  column: z.string(),
  rank: z.number(),
  title: z.string(),
});
/** An erasure stops restores only this long, because its request may be interrupted. */
const erasingMillis = 15_000;
const millisOfErasing = ({ toggles, erasingAt, erasingUntil }: Card) =>
  erasingAt === toggles ? Math.max(0, (erasingUntil ?? 0) - Date.now()) : 0;
const oneCard = ({ team }: User) => [{ type: 'team', id: team, field: 'cardsLeft', by: 1 }];
// A value is invalid, or another request has created the card. So no attempt of this request adds one.
const cannotBeCreated = (error: unknown) =>
  error instanceof AtollError && (error.code === 'invalid_value' || error.code === 'precondition_failed');
// Without `ifExists`, the change would create half a card in a region that has not received it yet.
const toggle = (session: Session<Boards>, id: string, toggles: number) =>
  session.card.update(id, { toggles: { raise: toggles } }, { ifExists: true });

/**
 * The actions that browsers cannot do by themselves: all that changes the quota, erasing, and reading
 * conflicts. Each request can be retried.
 */
@Controller('cards')
export class CardsController {
  constructor(
    @InjectAtoll() private readonly atoll: InjectedClient<Boards>,
    @Inject(REGION_CLIENT) private readonly region: RegionClient,
  ) {}

  @Post()
  async create(
    @Body({ schema: newCard }) { id, ...card }: z.infer<typeof newCard>,
    @Req() { user }: SignedIn,
    @AtollSession() session: Session<Boards>,
  ) {
    if (!isOfTeam(id, user) || !isOfTeam(card.board, user))
      throw new HttpException('This is not your team.', 403);
    await session.take(`card ${id}`, oneCard(user), {
      work: () => session.card.create(id, card),
      isRejection: cannotBeCreated,
    });
  }

  @Post(':id/delete')
  async delete(@Param('id') id: string, @Req() { user }: SignedIn, @AtollSession() session: Session<Boards>) {
    const card = await this.read(id, user);
    // A retried request finds the card deleted. It sends the same change, and gets the answer of its first
    // attempt.
    const toggles = (card.toggles ?? 0) + (isDeleted(card) ? 0 : 1);
    const { changed } = await toggle(session, id, toggles);
    if (changed) await this.once(id, toggles, user).team.update(user.team, { cardsLeft: { refund: 1 } });
  }

  @Post(':id/restore')
  async restore(@Param('id') id: string, @Req() { user }: SignedIn) {
    let card = await this.read(id, user);
    // By then, an erasure has finished, or was interrupted, or has begun again.
    const until = Date.now() + millisOfErasing(card);
    while (millisOfErasing(card) > 0 && Date.now() <= until) {
      await setTimeout(500);
      card = await this.read(id, user);
    }
    if (!isDeleted(card)) return;
    if (millisOfErasing(card) > 0) throw new HttpException(`“${card.title}” is being erased.`, 409);
    const toggles = (card.toggles ?? 0) + 1;
    if (toggles > 2 * restoresMax)
      throw new HttpException(
        `“${card.title}” was restored ${restoresMax} times. Add it as a new card.`,
        409,
      );
    const session = this.once(id, toggles, user);
    await session.take(`card ${id}`, oneCard(user), {
      work: () => toggle(session, id, toggles),
      // Not every missing card is erased: the region may not have received it, and another can restore it.
      isRejection: () => this.isErased(id),
    });
  }

  /**
   * An erasure would discard a concurrent restore, whose unit of the quota would be lost. So this first stops
   * new restores in all regions, and then waits for the earlier ones. During a partition, it must be retried.
   */
  @Post(':id/erase')
  async erase(@Param('id') id: string, @Req() { user }: SignedIn, @AtollSession() session: Session<Boards>) {
    if (!user.isAdmin) throw new HttpException('Only an admin can erase a card.', 403);
    // A retried request finds the card erased.
    if (isOfTeam(id, user) && (await this.isErased(id))) return;
    const card = await this.read(id, user);
    const notDeleted = new HttpException(`“${card.title}” is not deleted, so it was not erased.`, 409);
    if (!isDeleted(card)) throw notDeleted;
    const everywhere = { ifExists: true, acks: 'all', maxWaitMillis: 1_000 } as const;
    // Each attempt writes another time, so this write is not a part of the request that is retried.
    const { card: cards } = this.atoll.session({ detached: true, user: user.id });
    const until = Date.now() + erasingMillis;
    await cards.update(
      id,
      { erasingAt: { raise: card.toggles! }, erasingUntil: { raise: until } },
      everywhere,
    );
    // The read then has each restore that ended up to half a second after that update.
    await setTimeout(1_500);
    const { value } = await cards.read(id, { consistency: 'bounded;max=1000ms' });
    if (value === null) return;
    if (value.toggles !== card.toggles) throw notDeleted;
    // The erasure needs time to reach the other regions.
    if (Date.now() > until - erasingMillis / 2) throw new HttpException('The regions are too slow.', 503);
    const erasure = { type: 'card', id, reason: 'erased on the board', dryRun: false };
    const mutationId = session.headersFor('erase')['idempotency-key'];
    await eraseEntity(this.region, erasure, { user: user.id, mutationId });
  }

  /** The last overwritten value of each field. A lost `rank` would mean nothing to a user. */
  @Get(':id/overwritten')
  async overwritten(
    @Param('id') id: string,
    @Req() { user }: SignedIn,
    @AtollSession() session: Session<Boards>,
  ): Promise<Overwritten[]> {
    await this.read(id, user);
    const latest = new Map<Overwritten['field'], ConflictSide>();
    const keepLatest = ({ conflicts }: CardConflicts): void => {
      for (const { field, sides } of conflicts) {
        if (field !== 'title' && field !== 'column' && field !== 'assignee') continue;
        for (const side of sides)
          if (!side.kept && side.time.wallMillis >= (latest.get(field)?.time.wallMillis ?? 0))
            latest.set(field, side);
      }
    };
    keepLatest(await session.card.conflicts({ id }));
    // Each keystroke writes the title, and so ends its conflict before the user can see it.
    let after: string | null = null;
    do {
      const page: CardConflicts = await session.card.conflicts({ id, field: 'title', state: 'past', after });
      keepLatest(page);
      after = page.next;
    } while (after !== null);
    return [...latest].map(([field, { dot, changes }]) => ({
      dot,
      field,
      ...(changes.at(-1)!.change as Pick<Overwritten, 'value'>),
    }));
  }

  private async read(id: string, user: User) {
    const { value } = await this.atoll.session({ detached: true }).card.read(id);
    if (value === null || !isOfTeam(id, user)) throw new HttpException('This card does not exist.', 404);
    return value;
  }

  private async isErased(id: string) {
    const { value, erasureVersion } = await this.atoll.session({ detached: true }).card.read(id);
    return value === null && erasureVersion !== undefined;
  }

  /**
   * A session for one delete or restore. Its request is made of the card, not of the user. So if two
   * partitioned regions both delete a card, Atoll treats that as one retried request, and the quota gets one
   * card back, not two.
   */
  private once(id: string, toggles: number, user: User) {
    return this.atoll.session({
      user: user.id,
      request: { key: 'toggle', user: 'service', content: [id, toggles] },
    });
  }
}
