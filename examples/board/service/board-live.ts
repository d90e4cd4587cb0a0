import { Controller } from '@nestjs/common';
import type { AtollClient } from '@atoll/client';
import { InjectAtoll, LiveController, type LiveRules } from '@atoll/nestjs';
import { findUser, isDeleted, isOfTeam, type Boards } from '../model.js';

const freeFields = ['column', 'rank', 'title', 'labels', 'description', 'due'];

/** What browsers may read and change. Everything else is rejected. A string is the reason that the user sees. */
@Controller('live')
export class BoardLive extends LiveController<Boards> {
  constructor(@InjectAtoll() private readonly atoll: AtollClient<Boards>) {
    super();
  }

  rules: LiveRules<Boards> = {
    team: { read: ({ id, request }) => id === request.user.team },
    board: {
      read: ({ id, request }) => isOfTeam(id, request.user),
      query: ({ where, request }) => where.team === request.user.team,
      change: ({ operation, request }) => operation.field !== 'team' || operation.value === request.user.team,
    },
    card: {
      read: ({ id, request }) => isOfTeam(id, request.user),
      query: ({ index, where, user, request }) =>
        index === 'byBoard' ? isOfTeam(where.board, request.user) : where.assignee === user,
      change: async ({ id, operation, user, request }) => {
        const { value: card } = await this.atoll.session().card.read(id);
        // The change would create the card, without counting against the quota.
        if (card === null) return 'This card does not exist.';
        if (isDeleted(card)) return `“${card.title}” was deleted. Restore it to change it.`;
        if (operation.field === 'votes') return operation.element === user || 'Vote only for yourself.';
        if (operation.field !== 'assignee') return freeFields.includes(operation.field);
        const owner = findUser(card.assignee);
        if (owner === undefined || owner.id === user || request.user.isAdmin) return true;
        return `Only ${owner.name} or an admin can reassign “${card.title}”.`;
      },
    },
  };
}
