import { z } from 'zod';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  defineAtoll,
  entity,
  flag,
  growOnlyCounter,
  lastWriterWins,
  maxRegister,
  minRegister,
  multiValue,
  orderedStatus,
  removeWinsSet,
  text,
} from '@atoll/schema';

const fields = {
  title: lastWriterWins(z.string(), { default: 'untitled' }),
  slot: multiValue(z.string()),
  likes: counter(),
  views: growOnlyCounter(),
  tags: addWinsSet(),
  guests: removeWinsSet(),
  gift: flag({ concurrent: 'enable-wins' }),
  consent: flag({ concurrent: 'disable-wins' }),
  best: maxRegister(),
  least: minRegister(),
  state: orderedStatus(['open', 'paid', 'sent']),
  lines: addWinsMap(counter()),
  body: text(),
};

const strong = { consistency: 'strong', partitionBy: { idBefore: ':' } } as const;

/**
 * The types of the fixtures and of the upgrade test. Only add to them: the fixtures of all versions are
 * loaded with this file.
 */
export default defineAtoll({
  entities: {
    item: entity({
      fields,
      indexes: { byTag: { by: ['tags'], orderBy: 'best' }, all: { totals: ['likes'] } },
      events: { Placed: z.object({ total: z.int() }) },
      publish: { fields: Object.keys(fields) as (keyof typeof fields)[] },
    }),
    archive: entity({ fields, onDelete: 'delete-wins', historyDays: 7 }),
    visit: entity({ fields: { likes: counter() }, historyDays: 7, expires: true }),
    login: entity({
      fields: { endsAt: maxRegister() },
      historyDays: 7,
      expires: { at: 'endsAt' },
      onDelete: 'delete-wins',
    }),
    viewing: entity({ fields: { likes: counter() }, historyDays: 7, expires: '90d' }),
    stock: entity({ fields: { units: boundedCounter({ min: 0 }) } }),
    shift: entity({
      fields: { likes: counter(), at: lastWriterWins(z.iso.datetime({ offset: true })) },
      indexes: { byTime: { orderBy: 'at' } },
    }),
    seat: entity({ fields: { likes: counter() } }),
    draft: entity({ fields: { likes: counter(), rank: maxRegister() } }),
    memo: entity({ fields: { likes: counter() } }),
    account: entity({
      ...strong,
      fields: { likes: counter(), email: lastWriterWins(z.string()) },
      indexes: { all: { totals: ['likes'] } },
      unique: { fields: ['email'], claims: 'claim' },
    }),
    claim: entity({ ...strong, fields: { owner: lastWriterWins(z.string()) } }),
  },
});
