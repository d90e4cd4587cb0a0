import { expect, it } from 'vitest';
import { topicOf } from './published-event.js';

it('takes an empty variable of the environment for no deployment', () => {
  expect([topicOf('order', ''), topicOf('order', 'shop')]).toEqual([
    'atoll.public.order',
    'atoll.shop.public.order',
  ]);
});
