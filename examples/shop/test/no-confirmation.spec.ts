import 'reflect-metadata';
import './name-other-deployment';
import { join } from 'node:path';
import { startAtoll } from '@atoll/testing';
import type schema from '../atoll.config';
import { startMailer } from '../mailer/start-mailer';

test('the mailer does not start with the name of another deployment', async () => {
  // Only the mailer has the wrong name.
  delete process.env.ATOLL_DEPLOYMENT;
  const config = join(__dirname, '..', 'atoll.config.ts');
  await using atoll = await startAtoll<typeof schema, 'eu'>({ config, regions: ['eu'], servers: true });
  const starting = startMailer(atoll.brokers.eu, { origin: 'eu', send: async () => undefined });
  await expect(starting.then((mailer) => mailer.close())).rejects.toThrow('does not host this topic');
});
