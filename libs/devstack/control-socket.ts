import { once } from 'node:events';
import { chmodSync } from 'node:fs';
import { createServer, request, type IncomingMessage } from 'node:http';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { messageOf } from '@atoll/core/errors.js';
import { DevStackError, type DevStackErrorCode } from './errors.js';

/** A call of another process: an operation and its arguments, as JSON. */
export interface Call {
  readonly method: string;
  readonly args: readonly unknown[];
}

const requestBytesMax = 64 * 1024;

async function bodyOf(message: IncomingMessage, bytesMax = Infinity): Promise<string> {
  let text = '';
  for await (const chunk of message.setEncoding('utf8')) {
    text += chunk as string;
    if (text.length > bytesMax) throw new DevStackError('bad_option', 'the request is too long');
  }
  return text;
}

/** Executes calls of other processes of this user, over a Unix socket. Returns a function that ends this. */
export async function serveCalls(
  socketPath: string,
  execute: (call: Call) => Promise<unknown>,
): Promise<() => Promise<void>> {
  const server = createServer((message, response) => {
    const respond = (status: number, body: unknown): void => {
      response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
    };
    bodyOf(message, requestBytesMax)
      .then((text) => execute(parseJson(text) as Call))
      .then((result) => respond(200, { result }))
      .catch((error: unknown) => {
        const code = error instanceof DevStackError ? error.code : 'bad_option';
        respond(400, { code, message: messageOf(error) });
      });
  });
  server.listen(socketPath);
  await once(server, 'listening');
  chmodSync(socketPath, 0o600);
  return async () => {
    server.closeAllConnections();
    server.close();
    await once(server, 'close');
  };
}

/** @throws DevStackError that of the other process; `not_found` if it no longer runs */
export async function call(socketPath: string, { method, args }: Call): Promise<unknown> {
  const post = request({ socketPath, method: 'POST', path: '/', agent: false });
  post.end(JSON.stringify({ method, args }));
  const [response] = (await once(post, 'response').catch((cause: unknown) => {
    throw new DevStackError('not_found', 'the development stack no longer runs', { cause });
  })) as [IncomingMessage];
  const body = parseJson(await bodyOf(response)) as {
    result?: unknown;
    code?: DevStackErrorCode;
    message?: string;
  };
  if (response.statusCode === 200) return body.result;
  throw new DevStackError(
    body.code ?? 'not_found',
    body.message ?? 'the development stack rejected the operation without a reason',
  );
}
