import { Controller } from '@nestjs/common';
import { LiveController, type LiveRules } from '@atoll/nestjs';
import { findUser, isDeleted, isOfTeam, type Boards } from '../model.js';

const freeFields = ['column', 'rank', 'title', 'labels', 'description', 'due', 'settled'];

/**
 * The rules for what browsers may read and change. Everything else is rejected. A string is the reason that
 * the user sees.
 */
@Controller('live')
export class BoardLive extends LiveController<Boards> {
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
        index === 'ofBoard' ? isOfTeam(where.board, request.user) : where.assignee === user,
      // The region stores the change only if the fields of `card` that this rule reads are unchanged.
      change: ({ id, value: card, operation, user, request }) => {
        // The change would create the card, without counting against the quota.
        if (card === null) return 'This card does not exist.';
        if (isDeleted(card)) return `“${card.title}” was deleted. Restore it to change it.`;
        if (operation.field === 'votes') return operation.element === user || 'Vote only for yourself.';
        if (operation.field !== 'assignee') return freeFields.includes(operation.field);
        // The card would be a hidden row in the list of that user, which costs further queries.
        const assignee = findUser(operation.value);
        if (assignee && !isOfTeam(id, assignee)) return 'Assign the card to a user of its team.';
        const owner = findUser(card.assignee);
        if (owner === undefined || owner.id === user || request.user.isAdmin) return true;
        return `Only ${owner.name} or an admin can reassign “${card.title}”.`;
      },
    },
  };
}
