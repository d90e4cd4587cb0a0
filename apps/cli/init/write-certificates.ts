import { createPrivateKey } from 'node:crypto';
import { certificateNameOf, certificatesIn } from '@atoll/api/certificates.js';
import { CommandFailed, exitCodes } from '../terminal/exit.js';
import {
  coversHost,
  createAuthority,
  createCertificateKey,
  hostsOf,
  issueCertificate,
  type Authority,
} from './certificates.js';
import type { DeploymentFolder } from './deployment-folder.js';

const certificateDays = 365;
const authorityCert = 'ca.pem';
const authorityKey = 'secrets/ca-key.pem';

/** Creates the CA of a new deployment, if it has none. */
export async function provideAuthority(folder: DeploymentFolder, deployment: string): Promise<void> {
  if (folder.has(authorityCert)) return;
  const cert = await createAuthority(
    `Atoll ${deployment}`,
    folder.provide(authorityKey, createCertificateKey),
  );
  folder.provide(authorityCert, () => cert);
}

/** @throws CommandFailed if the folder has no CA that can sign a certificate for a year */
export function readAuthority(folder: DeploymentFolder): Authority {
  const reject = (reason: string) =>
    new CommandFailed(exitCodes.rejected, `cannot sign a certificate: ${reason}`);
  const [certPath, keyPath] = [folder.pathOf(authorityCert), folder.pathOf(authorityKey)];
  if (!folder.has(authorityKey)) throw reject(`${keyPath} is missing; put it back`);
  const key = folder.read(authorityKey);
  const privateKey = curveKeyIn(key);
  if (privateKey === undefined) throw reject(`${keyPath} is not a P-256 key`);
  const cert = certificatesIn(folder.read(authorityCert)).find((one) => one.checkPrivateKey(privateKey));
  if (cert === undefined) throw reject(`${certPath} has no certificate for ${keyPath}`);
  if (cert.validToDate.getTime() < Date.now() + certificateDays * 86_400_000)
    throw reject(`the CA expires on ${cert.validTo}; replace it, as docs/reference/settings.md says`);
  return { cert: cert.toString(), key };
}

function curveKeyIn(pem: string) {
  try {
    const key = createPrivateKey(pem);
    return key.asymmetricKeyDetails?.namedCurve === 'prime256v1' ? key : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Writes the certificate of a region if it has none, if the certificate is missing a host, or for `renews`.
 * Its key and its earlier hosts stay.
 *
 * @returns a warning if the certificate stays because another CA has signed it
 */
export async function writeCertificate(
  folder: DeploymentFolder,
  {
    region,
    hosts,
    renews,
  }: { readonly region: string; readonly hosts: readonly string[]; readonly renews: boolean },
): Promise<readonly string[]> {
  const file = `${region}/secrets/cert.pem`;
  // Loopback is for a port that is forwarded to the machine of an operator.
  const wanted = [certificateNameOf(region), 'localhost', '127.0.0.1', ...hosts];
  const [earlier] = folder.has(file) ? certificatesIn(folder.read(file)) : [];
  const missingHosts = wanted.filter((host) => earlier === undefined || !coversHost(earlier, host));
  if (missingHosts.length === 0 && !renews) return [];
  const authorities = certificatesIn(folder.read(authorityCert));
  if (earlier !== undefined && !authorities.some(({ publicKey }) => earlier.verify(publicKey)))
    return [`${folder.pathOf(file)} was not changed, because another CA signed it`];
  const cert = await issueCertificate(readAuthority(folder), {
    key: folder.provide(`${region}/secrets/cert-key.pem`, createCertificateKey),
    hosts: [...new Set([...(earlier === undefined ? [] : hostsOf(earlier)), ...missingHosts])],
    days: certificateDays,
  });
  folder.provide(`${region}/secrets/ca.pem`, () => folder.read(authorityCert));
  folder.put(file, cert);
  return [];
}
