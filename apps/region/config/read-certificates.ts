import type { X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import type { CertificateFiles } from '@atoll/adapters/grpc/tls-certificates.js';
import { certificateNameOf, certificatesIn, isCertificateOf } from '@atoll/api/certificates.js';
import { readText } from './cluster-security.js';
import { settingDefinitions, SettingsError } from './settings.js';

/**
 * Reads the files of `ATOLL_TLS`.
 *
 * @throws SettingsError, also for a certificate that other regions would reject
 */
export async function readCertificates(
  paths: { readonly cert: string; readonly key: string; readonly ca: string },
  region: string,
): Promise<CertificateFiles> {
  const { env } = settingDefinitions.tls;
  const [cert, key, ca] = [
    await readText(paths.cert, env),
    await readText(paths.key, env),
    await readText(paths.ca, env),
  ];
  const [own] = certificatesIn(cert);
  if (own === undefined) throw new SettingsError(`${env}: ${paths.cert} contains no valid certificate`);
  if (certificatesIn(ca).length === 0)
    throw new SettingsError(`${env}: ${paths.ca} contains no valid certificate`);
  try {
    createSecureContext({ cert, key, ca });
  } catch (error) {
    throw new SettingsError(
      `${env}: ${paths.key} is not the key of ${paths.cert}: ${(error as Error).message}`,
    );
  }
  if (!isCertificateOf(region, own))
    throw new SettingsError(
      `${env}: ${paths.cert} needs the DNS name ${certificateNameOf(region)} in subjectAltName`,
    );
  // Node has no list if the certificate does not limit its use.
  const uses = own.keyUsage as readonly string[] | undefined;
  if (uses !== undefined && !(uses.includes(serverAuth) && uses.includes(clientAuth)))
    throw new SettingsError(`${env}: ${paths.cert} needs both serverAuth and clientAuth in extendedKeyUsage`);
  const chain = trustChain({ cert, ca });
  if (chain.length === 0)
    throw new SettingsError(
      `${env}: ${paths.cert} is not signed by a CA in ${paths.ca}; each intermediate CA belongs in the first file, and the root CA in the second`,
    );
  for (const one of chain) {
    const name = one === chain[0] ? paths.cert : `the CA of ${paths.cert}`;
    if (one.validToDate.getTime() <= Date.now())
      throw new SettingsError(`${env}: ${name} expired on ${one.validTo}`);
    if (one.validFromDate.getTime() > Date.now())
      throw new SettingsError(
        `${env}: ${name} is not valid before ${one.validFrom}; check the clock of this machine`,
      );
  }
  return { cert, key, ca };
}

/** Object identifiers of extended key usages (RFC 5280). */
const [serverAuth, clientAuth] = ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2'];

/**
 * The certificate of the region, and each CA above it up to a root in `ca`. Empty if there is no such chain.
 */
export function trustChain({ cert, ca }: Pick<CertificateFiles, 'cert' | 'ca'>): readonly X509Certificate[] {
  const [own, ...intermediates] = certificatesIn(cert);
  // A renewed CA can be in the file twice, with the same key.
  const trusted = certificatesIn(ca).sort((a, b) => b.validToDate.getTime() - a.validToDate.getTime());
  const chain: X509Certificate[] = [];
  let next = own;
  while (next !== undefined && !chain.includes(next)) {
    const last = next;
    chain.push(last);
    next = [...trusted, ...intermediates].find((one) => last.checkIssued(one) && last.verify(one.publicKey));
    if (next === last && trusted.includes(last)) return chain;
  }
  return [];
}
