import { expect, it } from 'vitest';
import { CertificateAuthority } from '@atoll/test/api/certificate-authority.js';
import { expiryProblems, usedCertificates } from './check-certificates.js';

const dayMillis = 86_400_000;

it('warns 14 days before a certificate in use expires, and ignores other CAs in the file', async () => {
  const [authority, unused] = [
    await CertificateAuthority.create(),
    await CertificateAuthority.create('Old CA'),
  ];
  const used = await usedCertificates({
    certificates: { ...(await authority.issue('us', 20)), ca: `${unused.cert}\n${authority.cert}` },
    kafkaSecurity: new Map([['eu', { tls: await authority.issue('us', 40) }]]),
    postgresUrl: 'postgres://atoll@localhost/atoll',
  });
  const after = (days: number): readonly string[] =>
    expiryProblems(used, Date.now() + days * dayMillis).map(
      ({ severity, problem }) => `${severity}: ${problem.replace(/ at .*/, '')}`,
    );
  expect(after(5)).toEqual([]);
  expect(after(7)).toEqual(['warning: the certificate of this region expires']);
  expect(after(100 * 365)).toEqual([
    'error: the certificate of this region expired',
    'error: the certificate of the CA CN=Test CA expired',
    'error: the client certificate for Kafka of eu expired',
  ]);
});
