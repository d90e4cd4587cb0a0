import type { X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import type { DeploymentProblem } from '@atoll/engine/ports/deployment-problems.js';
import { certificatesIn } from '@atoll/api/certificates.js';
import { trustChain } from '../config/read-certificates.js';
import type { Settings } from '../config/settings.js';

const dayMillis = 86_400_000;
const warningDays = 14;

export interface UsedCertificate {
  /** Such as `the certificate of this region`. */
  readonly name: string;
  readonly certificate: X509Certificate;
  readonly remedy: string;
}

/** The certificates with which this region proves who it is, and the CAs that have signed its own. */
export async function usedCertificates({
  certificates,
  kafkaSecurity,
  postgresUrl,
}: Pick<Settings, 'certificates' | 'kafkaSecurity' | 'postgresUrl'>): Promise<readonly UsedCertificate[]> {
  const own = (certificates ? trustChain(certificates) : []).map((certificate, index) => ({
    name:
      index === 0
        ? 'the certificate of this region'
        : `the certificate of the CA ${certificate.subject.replaceAll('\n', ', ')}`,
    certificate,
    remedy:
      index === 0
        ? 'replace the files of ATOLL_TLS, for example with atoll init --renew'
        : 'replace the CA in all regions, as docs/reference/settings.md describes',
  }));
  const postgresFile = new URL(postgresUrl).searchParams.get('sslcert');
  const clients = [
    ...[...kafkaSecurity].map(([region, { tls }]) => [`Kafka of ${region}`, tls?.cert] as const),
    // Each new connection reads this file, and reports it if it is missing or invalid.
    [
      'Postgres',
      postgresFile === null ? undefined : await readFile(postgresFile, 'utf8').catch(() => undefined),
    ] as const,
  ].flatMap(([server, pem = '']) =>
    certificatesIn(pem)
      .slice(0, 1)
      .map((certificate) => ({
        name: `the client certificate for ${server}`,
        certificate,
        remedy: 'replace its file',
      })),
  );
  return [...own, ...clients];
}

/** An error for each certificate that has expired, and a warning for each that expires soon. */
export function expiryProblems(
  used: readonly UsedCertificate[],
  nowMillis = Date.now(),
): readonly DeploymentProblem[] {
  return used.flatMap(({ name, certificate: { validToDate }, remedy }): DeploymentProblem[] => {
    const leftMillis = validToDate.getTime() - nowMillis;
    if (leftMillis > warningDays * dayMillis) return [];
    const [severity, verb] =
      leftMillis > 0 ? (['warning', 'expires'] as const) : (['error', 'expired'] as const);
    return [
      {
        subject: 'certificates',
        severity,
        problem: `${name} ${verb} at ${validToDate.toISOString()}`,
        remedy,
      },
    ];
  });
}
