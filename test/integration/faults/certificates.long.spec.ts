import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import { expect, it, onTestFinished, vi } from 'vitest';
import { newMutationId } from '@atoll/client';
import { readLinks } from '@atoll/client/admin';
import type { DeploymentProblem } from '@atoll/engine/ports/deployment-problems.js';
import { CertificateAuthority } from '../../api/certificate-authority.js';
import { compiledModule } from '../../paths.js';
import { sharedStack } from '../shared-stack.js';
import { until } from '../until.js';
import { openFaultHarness } from './fault-harness.js';

const regions = ['us', 'eu'] as const;
/** A process loads no certificate that has expired. */
const shortLifeSeconds = 10;
/** The status warns of a certificate that expires within 14 days. */
const validDays = 90;

const eventually = (check: () => Promise<unknown>) => vi.waitFor(check, { timeout: 45_000, interval: 250 });

/** Ignores the certificate of the region, because it may have expired. */
async function problemsAt(url: string): Promise<readonly string[]> {
  const request = get(`${url}/v1/admin/topology`, { rejectUnauthorized: false, agent: false });
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  const { problems } = (await json(response)) as { problems: readonly DeploymentProblem[] };
  return problems
    .filter(({ subject }) => /^(region |certificates)/.test(subject))
    .map(({ subject, problem }) => `${subject}: ${problem}`);
}

it('a region whose certificate has expired reports it, and calls the other region again with a valid one', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'atoll-certificates-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const authority = await CertificateAuthority.create();
  setDefaultCACertificates([...getCACertificates(), authority.cert]);
  const filesOf = (region: string) => ({
    cert: join(folder, `${region}.pem`),
    key: join(folder, `${region}-key.pem`),
    ca: join(folder, `${region}-ca.pem`),
  });
  const mount = async (region: string, days: number): Promise<Date> => {
    const texts = await authority.issue(region, days);
    for (const name of ['cert', 'key', 'ca'] as const) await writeFile(filesOf(region)[name], texts[name]);
    return new X509Certificate(texts.cert).validToDate;
  };
  for (const region of regions) await mount(region, validDays);
  const harness = await openFaultHarness(sharedStack(), {
    regions,
    schema: compiledModule('histories/schema.js'),
    tls: { us: filesOf('us'), eu: filesOf('eu') },
  });
  onTestFinished(() => harness.close());
  /** In several shards, so that each region calls a leader in the other one. */
  const writeStrongNotes = () =>
    Promise.all(
      harness.clients.flatMap((client) =>
        Array.from({ length: 16 }, (_, index) =>
          client.change(
            { type: 'strong_note', id: `${client.region}-${index}` },
            { operations: [{ field: 'text', op: 'set', value: 'written' }] },
            { mutationId: newMutationId(client.region) },
          ),
        ),
      ),
    );
  await eventually(writeStrongNotes);

  const expiry = await mount('us', shortLifeSeconds / 86_400);
  harness.service('us').signal('SIGHUP');
  await until(() => Date.now() > expiry.getTime() + 1_000);
  await harness.stack.link('us', 'eu').reset();
  await harness.stack.link('eu', 'us').reset();
  await eventually(async () => {
    expect(await problemsAt(harness.url('us'))).toEqual(
      expect.arrayContaining([
        expect.stringMatching(/^certificates: the certificate of this region expired/),
        expect.stringMatching(/^region eu: .* does not accept the certificate of us/),
      ]),
    );
    expect(await problemsAt(harness.url('eu'))).toEqual([
      expect.stringMatching(/^region us: .*CERT_HAS_EXPIRED/),
    ]);
  });

  await mount('us', validDays);
  await eventually(async () => {
    for (const region of regions) expect(await problemsAt(harness.url(region))).toEqual([]);
  });
  await eventually(async () => {
    for (const client of harness.clients)
      expect((await readLinks(client)).map(({ failure }) => failure)).toEqual([null]);
    await writeStrongNotes();
  });
  expect(harness.logLines().join()).not.toContain('the process is restarting');
}, 300_000);
