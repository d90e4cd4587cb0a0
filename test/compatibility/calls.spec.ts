import crypto from 'node:crypto';
import { readFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { Metadata, type MetadataValue } from '@grpc/grpc-js';
import protobuf from 'protobufjs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { CallAuthenticator, signCall, type CallKey } from '@atoll/adapters/grpc/peer-authentication.js';
import { errorCodeKey, errorMacKey, nonceKey } from '@atoll/adapters/grpc/peer-definition.js';
import { methodOf } from '@atoll/adapters/grpc/peer-endpoint.js';
import { nodeHashing as hashing } from '@atoll/adapters/system/hashing.js';
import { keyFingerprints } from '@atoll/adapters/system/key-fingerprints.js';
import { sharedSecrets } from '@atoll/adapters/system/shared-secrets.js';
import { errorCodes } from '@atoll/core/error-codes.js';
import type { Hashing } from '@atoll/engine/ports/record-auth.js';
import * as protocol from '@atoll/engine/protocol/messages.js';
import {
  isSignedRenewals,
  isSignedReplacementRecord,
  signRenewals,
  signReplacementRecord,
} from '@atoll/engine/protocol/replacement-record.js';
import { repositoryRoot } from '../paths.js';
import * as examples from './example-messages.js';
import { advice, allVersions, compatibleVersions, expectReadable, Fixture } from './fixtures.js';
import { authOf, keysOf } from './keys.js';

/** The methods and fields of a `.proto` file, one line each. */
function declarationsOf(file: string): readonly string[] {
  const linesOf = (node: protobuf.ReflectionObject): readonly string[] => {
    if (!(node instanceof protobuf.Namespace))
      return [`${node.fullName} ${JSON.stringify(node.toJSON()).replaceAll('"', '')}`];
    const fields = node instanceof protobuf.Type ? node.fieldsArray : [];
    const methods = node instanceof protobuf.Service ? node.methodsArray : [];
    return [...fields, ...methods, ...node.nestedArray].flatMap(linesOf);
  };
  const source = readFileSync(join(repositoryRoot, 'libs/api/proto/atoll', file), 'utf8');
  return linesOf(protobuf.parse(source).root).toSorted();
}

/**
 * Reports each field that an encoder looks for in vain. So a new optional field shows, although no example
 * has it.
 */
function watchAbsent<T>(value: T, path: string, absent: Set<string>): T {
  if (Array.isArray(value)) return value.map((item) => watchAbsent(item, path, absent)) as T;
  if (!value || typeof value !== 'object' || value.constructor !== Object) return value;
  return new Proxy(value, {
    get(target, key) {
      if (typeof key === 'string' && key !== 'toJSON' && !(key in target)) absent.add(`${path}/${key}`);
      return watchAbsent(Reflect.get(target, key), `${path}/${String(key)}`, absent);
    },
  });
}

/** The messages that share an encoder and a decoder. */
function family<T>(
  messages: readonly NoInfer<T>[],
  encode: (message: T, hashing: Hashing) => Uint8Array,
  decode: (bytes: Buffer, hashing: Hashing) => NoInfer<T> | undefined,
) {
  const textOf = (message: T): string => Buffer.from(encode(message, hashing)).toString();
  return {
    write() {
      const absent = new Set<string>();
      const texts = messages.map((one) =>
        textOf(watchAbsent(one, (one as { kind?: string }).kind ?? '', absent)),
      );
      return { texts: texts.sort(), absent: [...absent].sort() };
    },
    readAndWrite: (text: string) => textOf(decode(Buffer.from(text), hashing)!),
  };
}

const families: Readonly<Record<string, ReturnType<typeof family>>> = {
  requests: family(Object.values(examples.requests), protocol.encodeRequest, protocol.decodeRequest),
  responses: family(
    [...Object.values(examples.responses), examples.report, examples.rejectedTransfer],
    protocol.encodeResponse,
    protocol.decodeResponse,
  ),
  notifications: family(
    [...Object.values(examples.notifications), examples.fullHeartbeat],
    protocol.encodeNotification,
    protocol.decodeNotification,
  ),
  local: family(
    Object.values(examples.localMessages),
    protocol.encodeLocalMessage,
    protocol.decodeLocalMessage,
  ),
};

const messages = new Fixture('messages.json', () => ({
  proto: declarationsOf('peer/v1/peer.proto'),
  json: Object.fromEntries(Object.entries(families).map(([name, { write }]) => [name, write()])),
}));

/** `proto-contract.spec.ts` keeps the HTTP API equal to it. */
const api = new Fixture('api.json.gz', () => [...declarationsOf('v1/atoll.proto'), ...errorCodes]);

const processes = [Buffer.alloc(32, 'processes of eu')];
const authenticator = () =>
  new CallAuthenticator('eu', () => ({ regions: sharedSecrets(keysOf('eu')), processes }));

function authenticate(path: string, headers: Readonly<Record<string, MetadataValue>>) {
  const metadata = new Metadata();
  for (const [name, value] of Object.entries(headers)) metadata.set(name, value);
  return authenticator().authenticate(path, metadata);
}

/** Everything that the two ends of a call sign with its key. */
const signaturesOf = (key: CallKey) => ({
  messages: ([0, 1, 'response', 'response 0'] as const).map((at) =>
    key.sign(at, Buffer.from('a message')).toString('base64'),
  ),
  error: { [errorCodeKey]: 'unavailable', [errorMacKey]: key.errorMac('unavailable', 'a reason') },
});

const signed = new Fixture('signed-calls.json', () => {
  const callOf = (caller: string, path: string, secrets: readonly Uint8Array[]) => {
    const metadata = new Metadata();
    const key = signCall(
      secrets,
      { caller, callee: 'eu', path, challenge: authenticator().challenge() },
      metadata,
    );
    return { caller, path, headers: metadata.getMap(), signatures: signaturesOf(key) };
  };
  const signing = { ...authOf('us'), hashing };
  return {
    atMillis: Date.now(),
    calls: [
      callOf('us', methodOf('Request').path, sharedSecrets(keysOf('us')).get('eu')!),
      callOf('eu', methodOf('Forward').path, processes),
    ],
    fingerprints: keyFingerprints(keysOf('us')).flatMap(({ accepted }) => accepted),
    renewals: signRenewals({ actor: 'us~1', count: 7 }, signing),
    replacementRecord: signReplacementRecord({ actor: 'us~3', replaces: ['us~1', 'us~2'] }, signing),
  };
});

it('sends the messages of its protocol version', async () => {
  expect(await messages.produce(), advice.changed).toEqual(await messages.read());
});

it('signs as its protocol version does, given the same time and random bytes', async () => {
  const recorded = await signed.read();
  vi.spyOn(Date, 'now').mockReturnValue(recorded.atMillis);
  const random = vi.spyOn(crypto, 'randomBytes');
  syncBuiltinESMExports();
  onTestFinished(() => {
    vi.restoreAllMocks();
    syncBuiltinESMExports();
  });
  for (const { path, headers } of recorded.calls) {
    const call = authenticate(path, headers);
    if (typeof call === 'string') expect.fail(advice.unreadable);
    const nonce = Buffer.from(String(headers[nonceKey]), 'base64url');
    random.mockImplementationOnce(() => Buffer.concat([call.key['key'].export(), nonce]));
  }
  expect(await signed.produce(), advice.changed).toEqual(recorded);
});

// An addition that no fixture records could be removed again without a failing test.
it('has the API of its protocol version', async () => {
  expect(await api.produce(), advice.changed).toEqual(await api.read());
});

describe.for(compatibleVersions)('beside protocol version %s, this build', (version) => {
  it('reads each message', async () => {
    const [{ proto, json }, own] = [await messages.read(version), await messages.produce()];
    await expectReadable(() => {
      expect(proto.filter((line) => !own.proto.includes(line))).toEqual([]);
      for (const [name, { texts }] of Object.entries(json))
        for (const text of texts)
          expect(JSON.parse(families[name]!.readAndWrite(text))).toMatchObject(JSON.parse(text));
    });
  });

  it('accepts the signed calls, and signs their messages in the same way', async () => {
    const { atMillis, calls, fingerprints } = await signed.read(version);
    // A challenge expires.
    const now = vi.spyOn(Date, 'now').mockReturnValue(atMillis);
    onTestFinished(() => now.mockRestore());
    for (const { caller, path, headers, signatures } of calls) {
      const call = authenticate(path, headers);
      const outcome = typeof call === 'string' ? call : [call.caller, signaturesOf(call.key)];
      expect(outcome, advice.unreadable).toEqual([caller, signatures]);
    }
    expect((await signed.produce()).fingerprints, advice.unreadable).toEqual(fingerprints);
  });
});

describe.for(allVersions)('of protocol version %s, this build', (version) => {
  it('accepts what a region has signed about its database', async () => {
    const { renewals, replacementRecord } = await signed.read(version);
    const signing = { ...authOf('eu'), hashing };
    expect(
      [isSignedRenewals(renewals, signing), isSignedReplacementRecord(replacementRecord, signing)],
      advice.unreadable,
    ).toEqual([true, true]);
  });

  it('keeps the operations, fields and error codes of the API', async () => {
    const own = await api.produce();
    const missing = (await api.read(version)).filter((line) => !own.includes(line));
    expect(missing, advice.removed).toEqual([]);
  });
});
