import { request, type Agent } from 'node:http';

export interface HttpRequest {
  readonly method: 'GET' | 'POST' | 'DELETE';
  readonly body?: object | undefined;
  readonly mutationId?: string;
}

/** Reads only the status: parsing the responses would take CPU time from the contenders. */
export function sendHttp(
  agent: Agent,
  url: string,
  { method, body, mutationId }: HttpRequest,
): Promise<number> {
  const text = body === undefined ? undefined : JSON.stringify(body);
  const headers = {
    ...(text !== undefined && {
      'content-type': 'application/json',
      'content-length': Buffer.byteLength(text),
    }),
    ...(mutationId !== undefined && { 'idempotency-key': mutationId }),
  };
  return new Promise((resolve, reject) => {
    request(url, { method, agent, headers }, (response) => {
      response.resume().once('end', () => resolve(response.statusCode ?? 0));
    })
      .once('error', reject)
      .end(text);
  });
}
