// @needs shell
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { createRegionKeys, keyEnvironment } from '@atoll/devstack/regions/region-keys.js';
import { readSettings } from './read-settings.js';
import { settingDefinitions } from './settings.js';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const textOf = (path: string): string => readFileSync(join(root, path), 'utf8');

type Variables = Readonly<Record<string, string>>;

/** The variables that the image sets. */
const ofImage: Variables = Object.fromEntries(
  [...textOf('Dockerfile').matchAll(/(ATOLL_\w+)=(\S+)/g)].map(([, name = '', value = '']) => [name, value]),
);
const keys = createRegionKeys(['us', 'eu', 'ap']);
const tokens = '[{ token: a-token-of-enough-characters, role: write, name: shop }]';

/** Names that no setting has. A process ignores them. */
function unknownOf(variables: Variables): readonly string[] {
  const known: readonly string[] = Object.values(settingDefinitions).map(({ env }) => env);
  return Object.keys(variables).filter((name) => name.startsWith('ATOLL_') && !known.includes(name));
}

interface Service {
  readonly image: string;
  readonly environment: Variables;
  readonly volumes?: readonly string[];
  readonly ports?: readonly string[];
}

interface Compose {
  readonly services: Readonly<Record<string, Service>>;
}

it('the build of the image gets no secrets, in any folder', () => {
  expect(textOf('.dockerignore').split('\n')).toEqual(expect.arrayContaining(['**/secrets', '**/.env']));
});

describe('docker-compose.yml', () => {
  /** The Compose file with the variables of .env, as `docker compose config` prints it. */
  function composeWith(env: Variables): Compose {
    const text = textOf('docker-compose.yml').replace(
      /\$\{(\w+)(?::-([^}]*))?\}/g,
      (_all, name: string, fallback = '') => env[name] ?? fallback,
    );
    return parse(text, { merge: true }) as Compose;
  }
  const { services } = composeWith({});

  it.each(['us', 'eu', 'ap'])('has valid settings for region %s', async (region) => {
    const variables = { ...ofImage, ...services[`region-${region}`]?.environment };
    expect(unknownOf(variables)).toEqual(['ATOLL_SETTINGS']);
    // In place of the settings file, which only the container has.
    const secrets = {
      ...keyEnvironment(region, keys),
      ATOLL_TOKENS: tokens,
      ATOLL_POSTGRES_URL: 'postgres://atoll:secret@postgres/atoll',
      ATOLL_SETTINGS: '',
    };
    expect(await readSettings({ ...variables, ...secrets })).toMatchObject({ region });
  });

  it('selects the example schema, which is no default of the image', () => {
    expect(textOf('Dockerfile')).toContain(`--file ${services['region-us']?.environment['ATOLL_CONFIG']} `);
    expect(ofImage).not.toHaveProperty('ATOLL_CONFIG');
  });

  it('mounts no secrets of another service', () => {
    const { secrets: _writer, ...readers } = services;
    for (const [name, { volumes = [] }] of Object.entries(readers)) {
      const own = /^(kafka|grafana)/.test(name) ? [] : [`secrets-${name}:/run/secrets:ro`];
      expect(volumes.filter((volume) => volume.startsWith('secrets-'))).toEqual(own);
    }
  });

  it('publishes ports only on loopback', () => {
    const ports = Object.values(services).flatMap((service) => service.ports ?? []);
    expect(new Set(ports.map((port) => port.split(':')[0]))).toEqual(new Set(['127.0.0.1']));
  });

  it('uses the official images, or those that are named', () => {
    expect(services['postgres-us']?.image).toMatch(/^postgres:\d+$/);
    expect(services['kafka-us']?.image).toMatch(/^apache\/kafka:\d/);
    expect(services['prometheus']?.image).toMatch(/^prom\/prometheus:v\d/);
    expect(services['grafana']?.image).toMatch(/^grafana\/grafana:\d/);
    const own = composeWith({ ATOLL_POSTGRES_IMAGE: 'mine', ATOLL_KAFKA_IMAGE: 'mine' }).services;
    expect([own['postgres-eu']?.image, own['kafka-eu']?.image]).toEqual(['mine', 'mine']);
  });

  it('gives no region a superuser, whatever image Postgres runs in', () => {
    const folder = '/docker-entrypoint-initdb.d';
    const createRole = textOf('deploy/postgres/create-role.sql').replace(/^--.*\n/gm, '');
    expect(createRole).toMatch(/^create role atoll login password/m);
    for (const region of ['us', 'eu', 'ap']) {
      const { environment, volumes } = services[`postgres-${region}`] ?? {};
      // The image makes this user a superuser.
      expect(environment).not.toHaveProperty('POSTGRES_USER');
      expect(volumes).toContain(`./deploy/postgres:${folder}:ro`);
    }
    expect(textOf('deploy/images/postgres/entrypoint.sh')).toContain(`:-${folder}}`);
    expect(textOf('libs/testing/region-containers.ts').replaceAll('\\\\', '\\')).toContain(createRole);
  });

  it.each(['postgres', 'kafka'])('keeps the data of %s in the volume of its image', (server) => {
    const volume = /^VOLUME (\S+)$/m.exec(textOf(`deploy/images/${server}/Dockerfile`))?.[1];
    expect(services[`${server}-us`]?.volumes).toContain(`${server}-us:${volume}`);
  });

  it('configures the stand-in image of Kafka as it does the official one', () => {
    const folder = mkdtempSync(join(tmpdir(), 'atoll-kafka-'));
    try {
      // In place of Java: prints the settings of the broker.
      writeFileSync(
        join(folder, 'java'),
        '#!/bin/sh\nfor last; do :; done\ncase "$*" in *kafka.Kafka*) cat "$last";; esac\n',
      );
      chmodSync(join(folder, 'java'), 0o755);
      const env = { PATH: `${folder}:${process.env['PATH']}`, TMPDIR: folder, KAFKA_A__B___C: 'd' };
      const variables = Object.entries(services['kafka-us']?.environment ?? {}).map(([name, value]) => [
        name,
        String(value),
      ]);
      const printed = execFileSync('bash', [join(root, 'deploy/images/kafka/entrypoint.sh')], {
        env: { ...env, ...(Object.fromEntries(variables) as Variables) },
        encoding: 'utf8',
      });
      expect(printed.split('\n')).toEqual(
        expect.arrayContaining([
          'advertised.listeners=LOCAL://kafka-us.local:9092,PEERS://kafka-us:9094,HOST://127.0.0.1:7450',
          'log.dirs=/var/lib/kafka/data',
          'a_b-c=d',
        ]),
      );
      expect(printed).not.toContain('heap');
    } finally {
      rmSync(folder, { recursive: true });
    }
  });
});
