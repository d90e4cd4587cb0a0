import { operations, type OperationName } from '@atoll/api/operations.js';
import type { PermissionRule } from '@atoll/api/operations/definition.js';

export interface AccessRow {
  /** Operation id in OpenAPI, and name of the gRPC method. */
  readonly name: string;
  /** Callers that the server lets in. */
  readonly letIn: readonly string[];
}

/** A method of the protocol between processes, and who may call it. */
export interface PeerAccessRow {
  readonly name: string;
  readonly anyone: boolean;
  readonly anotherRegion: boolean;
  readonly ownRegion: boolean;
}

const intro = `# Who may call what

This page groups the operations by the [roles](settings.md#roles) that may call them. Other callers get \`unauthenticated\` or \`permission_denied\`. The [list of routes](api.md#routes) has the path of each operation. The rules are the same over HTTP and gRPC. \`/docs\`, \`/openapi.json\`, and the health checks and reflection of gRPC need no token.

A token with \`types\` also needs the [permission](../operating/access.md#permissions-per-type) at the start of the line. "Per item" means that the request succeeds, and only the items of other types are rejected or omitted.

<!-- Generated from the responses of a running server by test/api/access-reference.gate.spec.ts. \`vitest -u\` updates it. -->
`;

const peersIntro = `## Regions and their processes

Regions and their processes call each other through the gRPC service \`atoll.peer.v1.Peer\`. It accepts no access tokens.
`;

/** Content of docs/reference/access.md. */
export function renderAccessReference(
  callers: readonly string[],
  rows: readonly AccessRow[],
  peerRows: readonly PeerAccessRow[],
): string {
  const byRoles = Map.groupBy(rows, ({ letIn }) =>
    letIn.length === callers.length ? 'No token needed' : `Roles: ${letIn.join(', ')}`,
  );
  const clients = [...byRoles].flatMap(([title, group]) => [`## ${title}`, '', ...itemsOf(group), '']);
  const peers = [...Map.groupBy(peerRows, describePeers)].map(
    ([who, group]) => `- ${who}: ${group.map(({ name }) => `\`${name}\``).join(', ')}`,
  );
  return [intro, ...clients, peersIntro, ...peers, ''].join('\n');
}

function itemsOf(rows: readonly AccessRow[]): readonly string[] {
  const byRule = Map.groupBy(rows, ({ name }) => describeRule(operations[name as OperationName].permission));
  return [...byRule].map(([rule, group]) => `- ${rule}: ${group.map(({ name }) => name).join(', ')}`);
}

function describeRule(rule: PermissionRule): string {
  if (rule === 'none') return 'None needed';
  if ('suffices' in rule) return `None needed, and \`${rule.suffices}\` also allows it without the role`;
  return `\`${rule.needs}\`${rule.on === 'items' ? ', per item' : ''}`;
}

function describePeers({ anyone, anotherRegion, ownRegion }: PeerAccessRow): string {
  if (anyone) return 'Anyone';
  if (anotherRegion && ownRegion) return 'Processes of any region';
  return anotherRegion ? 'Only other regions' : 'Only processes of the same region';
}
