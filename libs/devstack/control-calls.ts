/**
 * Calls between the processes of a stack's user, over HTTP on the loopback address. Every user of the machine
 * and every web page can reach that address, and a call can load a module by its path. So each call needs the
 * stack's token.
 */
import { hash, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { createServer, request, type ClientRequest, type IncomingMessage, type Server } from 'node:http';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { messageOf } from '@atoll/core/errors.js';
import type { StackAddresses } from './dev-stack.js';
import { DevStackError, type DevStackErrorCode } from './errors.js';
import { controlPort, type ControlName } from './ports.js';

/** A call of another process: an operation and its arguments, as JSON. */
export interface Call {
  readonly method: string;
  readonly args: readonly unknown[];
}

type ControlAccess = Pick<StackAddresses, 'portBase' | 'controlToken'>;
type Execute = (call: Call) => Promise<unknown>;

const host = '127.0.0.1';
const requestBytesMax = 64 * 1024;

/**
 * Differs for each port. Another user can listen on a port that the stack has not opened, and then receives
 * this value.
 */
function authorizationOf(name: ControlName, controlToken: string): string {
  return `Bearer ${hash('sha256', `${name}:${controlToken}`)}`;
}

async function bodyOf(message: IncomingMessage, bytesMax = Infinity): Promise<string> {
  let text = '';
  for await (const chunk of message.setEncoding('utf8')) {
    text += chunk as string;
    if (text.length > bytesMax) throw new DevStackError('bad_option', 'the request is too long');
  }
  return text;
}

/** Executes calls of other processes of this user. */
export async function listenForCalls(
  { portBase, controlToken }: ControlAccess,
  name: ControlName,
  execute: Execute,
): Promise<Server> {
  const expected = hash('sha256', authorizationOf(name, controlToken), 'buffer');
  const server = createServer((message, response) => {
    const respond = (status: number, body: unknown): void => {
      response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
    };
    if (!timingSafeEqual(hash('sha256', message.headers.authorization ?? '', 'buffer'), expected)) {
      respond(401, {
        code: 'not_found',
        message: 'no development stack with this token is running on this port',
      });
      return;
    }
    bodyOf(message, requestBytesMax)
      .then((text) => execute(parseJson(text) as Call))
      .then((result) => respond(200, { result }))
      .catch((error: unknown) => {
        const code = error instanceof DevStackError ? error.code : 'bad_option';
        respond(400, { code, message: messageOf(error) });
      });
  });
  // The connection of a stranger must not keep a stopped stack's process running.
  server.on('connection', (socket) => socket.unref());
  server.listen({ host, port: controlPort(portBase, name), exclusive: true });
  await once(server, 'listening');
  return server;
}

/** Like `listenForCalls`. Returns a function that closes the port and its connections. */
export async function serveCalls(
  access: ControlAccess,
  name: ControlName,
  execute: Execute,
): Promise<() => Promise<void>> {
  const server = await listenForCalls(access, name, execute);
  return async () => {
    server.closeAllConnections();
    server.close();
    await once(server, 'close');
  };
}

/** @throws DevStackError that of the other process; `not_found` if it no longer runs */
export async function call(
  { portBase, controlToken }: ControlAccess,
  name: ControlName,
  { method, args }: Call,
): Promise<unknown> {
  const headers = { authorization: authorizationOf(name, controlToken) };
  const post = request({ host, port: controlPort(portBase, name), method: 'POST', headers, agent: false });
  post.end(JSON.stringify({ method, args }));
  const { status, body } = await responseTo(post).catch((cause: unknown) => {
    throw new DevStackError('not_found', 'the development stack is no longer running', { cause });
  });
  if (status === 200) return body.result;
  throw new DevStackError(
    body.code ?? 'not_found',
    body.message ?? 'the development stack rejected the operation without a reason',
  );
}

async function responseTo(post: ClientRequest) {
  const [response] = (await once(post, 'response')) as [IncomingMessage];
  const body = parseJson(await bodyOf(response)) as {
    result?: unknown;
    code?: DevStackErrorCode;
    message?: string;
  };
  return { status: response.statusCode, body };
}
