import { generate } from 'selfsigned';
import { certificateNameOf, type CertificateFiles } from '@atoll/adapters/grpc/tls-certificates.js';

const dayMillis = 86_400_000;

/** A private CA with short-lived certificates, for tests. */
export class CertificateAuthority {
  private constructor(
    /** Certificate of the CA, as PEM. */
    readonly cert: string,
    private readonly key: string,
  ) {}

  static async create(name = 'Test CA'): Promise<CertificateAuthority> {
    const { cert, private: key } = await generate([{ name: 'commonName', value: name }], {
      keyType: 'ec',
      algorithm: 'sha256',
      extensions: [
        { name: 'basicConstraints', cA: true, critical: true },
        { name: 'keyUsage', keyCertSign: true, critical: true },
      ],
    });
    return new CertificateAuthority(cert, key);
  }

  /** A certificate for the region and for localhost. @param daysLeft negative for an expired one */
  async issue(region: string, daysLeft = 1): Promise<CertificateFiles> {
    const { cert, private: key } = await generate([{ name: 'commonName', value: 'Atoll' }], {
      keyType: 'ec',
      algorithm: 'sha256',
      ca: { cert: this.cert, key: this.key },
      notBeforeDate: new Date(Date.now() - 10 * dayMillis),
      notAfterDate: new Date(Date.now() + daysLeft * dayMillis),
      extensions: [
        {
          name: 'subjectAltName',
          altNames: [
            { type: 2, value: certificateNameOf(region) },
            { type: 2, value: 'localhost' },
            { type: 7, ip: '127.0.0.1' },
          ],
        },
      ],
    });
    return { cert, key, ca: this.cert };
  }
}
