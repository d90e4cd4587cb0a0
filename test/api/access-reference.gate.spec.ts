import { once } from 'node:events';
import type { ServiceError } from '@grpc/grpc-js';
import { loadSync, type MethodDefinition, type ServiceDefinition } from '@grpc/proto-loader';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { peerMethods } from '@atoll/adapters/grpc/peer-definition.js';
import { roles, type Role } from '@atoll/api/operations/definition.js';
import { atollLoaderOptions, atollProtoPaths } from '@atoll/region/grpc/grpc-server.js';
import { roleExtension } from '@atoll/region/http/openapi/document.js';
import { renderAccessReference, type AccessRow, type PeerAccessRow } from './access-reference.js';
import { GrpcTestClient, problemOfStatus } from './grpc-client.js';
import { MemoryApiServers, apiServerStartMillisMax, memoryCallSecrets } from './memory-api-servers.js';
import { PeerCaller, regionSecret } from './peer-caller.js';

const tokenOf = (role: Role): string => `the-${role}-token-of-this-suite`;
/** Authorization headers per kind of caller. */
const callers = new Map<string, Readonly<Record<string, string>>>([
  ['no token', {}],
  ['unknown token', { authorization: 'Bearer a-token-that-no-region-knows' }],
  ...roles.map((role) => [role, { authorization: `Bearer ${tokenOf(role)}` }] as const),
]);

interface HttpOperation {
  readonly name: string;
  readonly method: string;
  readonly path: string;
  /** Absent if the operation declares no rule. */
  readonly role: Role | 'none' | undefined;
}

let apiServers: MemoryApiServers;
let base: string;
let grpc: GrpcTestClient;
let peer: PeerCaller;
let operations: readonly HttpOperation[];
beforeAll(async () => {
  apiServers = await MemoryApiServers.started(
    roles.map((role) => ({ role, name: role, token: tokenOf(role) })),
  );
  const listening = await apiServers.listen('us');
  ({ base } = listening);
  grpc = new GrpcTestClient(listening.grpc);
  peer = new PeerCaller(listening.grpc, 'us');
  operations = await readOperations();
}, apiServerStartMillisMax);
afterAll(async () => {
  grpc?.close();
  peer?.close();
  await apiServers?.stop();
}, apiServerStartMillisMax);

async function readOperations(): Promise<readonly HttpOperation[]> {
  const { paths } = (await (await fetch(`${base}/openapi.json`)).json()) as {
    readonly paths: Readonly<Record<string, Readonly<Record<string, Readonly<Record<string, unknown>>>>>>;
  };
  return Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, description]) => ({
      name: String(description.operationId),
      method: method.toUpperCase(),
      path,
      role: description[roleExtension] as HttpOperation['role'],
    })),
  );
}

/** Methods of the client API, from its .proto file. */
const grpcMethods = Object.values(
  loadSync(atollProtoPaths(), atollLoaderOptions)['atoll.v1.Atoll'] as ServiceDefinition,
).map(({ path, responseStream }) => ({ name: path.slice(path.lastIndexOf('/') + 1), responseStream }));

/** Callers that the rule of an operation allows. */
function allowedBy(role: HttpOperation['role']): readonly string[] {
  const allowed: Readonly<Record<Role, readonly Role[]>> = {
    metrics: roles,
    read: ['read', 'observe', 'write', 'admin'],
    observe: ['observe', 'admin'],
    write: ['write', 'admin'],
    admin: ['admin'],
  };
  if (role === undefined) return [];
  return role === 'none' ? [...callers.keys()] : allowed[role];
}

/** Callers that the server lets in, and whose request it then answers or finds invalid. */
async function callersLetIn(
  attempt: (headers: Readonly<Record<string, string>>) => Promise<string>,
): Promise<readonly string[]> {
  const letIn: string[] = [];
  for (const [caller, headers] of callers) {
    const code = await attempt(headers);
    if (code === 'unauthenticated') expect(['no token', 'unknown token']).toContain(caller);
    else if (code === 'permission_denied') expect(roles).toContain(caller);
    else letIn.push(caller);
  }
  return letIn;
}

/** Sends an empty request. Returns the error code, or `answered`. */
async function tryHttp({ name, method, path }: HttpOperation, headers: object): Promise<string> {
  const url = path
    .replace('{type}', 'cart')
    .replace('{shard}', '0')
    .replaceAll(/\{\w+\}/g, 'x');
  const hasBody = method !== 'GET' && method !== 'DELETE';
  const response = await fetch(`${base}${url}`, {
    method,
    headers: { ...headers, ...(hasBody && { 'content-type': 'application/json' }) },
    ...(hasBody && { body: '{}' }),
  });
  if (response.ok) {
    await response.body?.cancel(); // a feed does not end
    return 'answered';
  }
  const { code } = (await response.json()) as { readonly code: string };
  expect(code, `${name} needs a method in a controller of apps/region`).not.toBe('route_not_found');
  return code;
}

async function tryGrpc(
  { name, responseStream }: (typeof grpcMethods)[number],
  headers: Readonly<Record<string, string>>,
): Promise<string> {
  const method = name.charAt(0).toLowerCase() + name.slice(1);
  try {
    if (responseStream) {
      const stream = grpc.stream(method, {}, headers);
      await once(stream, 'metadata');
      stream.on('error', () => undefined).cancel();
    } else {
      await grpc.call(method, {}, headers);
    }
    return 'answered';
  } catch (error) {
    return problemOfStatus(error as ServiceError).code;
  }
}

const rows: AccessRow[] = [];
const peerRows: PeerAccessRow[] = [];

describe('each operation of the client API', () => {
  it('has a rule, and lets in the callers that the rule allows, over HTTP', async () => {
    expect(operations.length).toBeGreaterThan(30);
    for (const operation of operations) {
      const { name, role } = operation;
      expect(role, `${name} declares the role that it needs`).toBeDefined();
      const letIn = await callersLetIn((headers) => tryHttp(operation, headers));
      expect(letIn, name).toEqual(allowedBy(role));
      rows.push({ name, letIn });
    }
  });

  it('has the same rule over gRPC', async () => {
    expect(grpcMethods.length).toBeGreaterThan(15);
    for (const method of grpcMethods) {
      const operation = operations.find(({ name }) => name === method.name);
      expect(operation, `${method.name} is also an HTTP operation`).toBeDefined();
      const letIn = await callersLetIn((headers) => tryGrpc(method, headers));
      expect(letIn, method.name).toEqual(allowedBy(operation?.role));
    }
  });
});

describe('each operation between processes', () => {
  it('has a rule, and rejects clients whatever their role is', async () => {
    const [processSecret] = memoryCallSecrets.processes;
    const peerCallers = {
      anotherRegion: peer.asRegion('eu', regionSecret('eu')),
      ownRegion: peer.asRegion('us', processSecret),
    };
    const impostors = {
      'a region with the secret of a third one': peer.asRegion('eu', regionSecret('us')),
      'a region that claims to be this region': peer.asRegion('us', regionSecret('us')),
    };
    const methods = Object.entries(peerMethods()) as [string, MethodDefinition<object, object>][];
    expect(methods).toHaveLength(8);
    for (const [name, method] of methods) {
      const isPublic = name === 'GetChallenge';
      for (const [caller, headers] of callers)
        expect(await peer.isLetIn(method, peer.withHeaders(headers)), `${name}, ${caller}`).toBe(isPublic);
      for (const [caller, attempt] of Object.entries(impostors))
        expect(await peer.isLetIn(method, attempt), `${name}, ${caller}`).toBe(isPublic);
      const anotherRegion = await peer.isLetIn(method, peerCallers.anotherRegion);
      const ownRegion = await peer.isLetIn(method, peerCallers.ownRegion);
      expect(anotherRegion || ownRegion, `${name} has a rule`).toBe(true);
      peerRows.push({ name, anyone: isPublic, anotherRegion, ownRegion });
    }
  });
});

it('the table of the reference has every operation', async () => {
  const reference = renderAccessReference([...callers.keys()], rows, peerRows);
  await expect(reference).toMatchFileSnapshot('../../docs/reference/access.md');
});
