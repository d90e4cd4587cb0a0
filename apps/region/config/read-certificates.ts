import { createSecureContext } from 'node:tls';
import {
  certificateNameOf,
  certificatesIn,
  isCertificateOf,
  type CertificateFiles,
} from '@atoll/adapters/grpc/tls-certificates.js';
import { readText } from './cluster-security.js';
import { settingDefinitions, SettingsError } from './settings.js';

/** Reads the files of `ATOLL_TLS`. @throws SettingsError, also for a certificate that other regions would refuse */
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
  const [chain, authorities] = [certificatesIn(cert), certificatesIn(ca)];
  const [own] = chain;
  const last = chain.at(-1);
  if (own === undefined || last === undefined)
    throw new SettingsError(`${env}: ${paths.cert} contains no valid certificate`);
  if (authorities.length === 0) throw new SettingsError(`${env}: ${paths.ca} contains no valid certificate`);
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
  if (Date.parse(own.validTo) <= Date.now())
    throw new SettingsError(`${env}: ${paths.cert} expired on ${own.validTo}`);
  if (!authorities.some((one) => last.checkIssued(one) && last.verify(one.publicKey)))
    throw new SettingsError(`${env}: ${paths.cert} is not signed by a CA in ${paths.ca}`);
  return { cert, key, ca };
}
