/** Checks whether a Docker engine is available. */
import { request } from 'node:http';

const timeoutMillis = 3000;

function engineAddress() {
  const host = process.env.DOCKER_HOST;
  if (host === undefined || host === '') return { socketPath: '/var/run/docker.sock' };
  const url = new URL(host);
  return url.protocol === 'unix:'
    ? { socketPath: url.pathname }
    : { host: url.hostname, port: url.port || 2375 };
}

/** @type {Record<string, string>} */
const reasons = {
  ENOENT: 'no Docker engine is running',
  ECONNREFUSED: 'no Docker engine is running',
  EACCES: 'this user has no access to the Docker engine',
};

/**
 * Resolves to undefined if an engine responds, else to the reason why none is available.
 *
 * @returns {Promise<string | undefined>}
 */
export function whyNoDocker() {
  return new Promise((resolve) => {
    const ping = request({ ...engineAddress(), path: '/_ping', timeout: timeoutMillis }, (response) => {
      response.resume();
      resolve(
        response.statusCode === 200
          ? undefined
          : `the Docker engine responds with status ${response.statusCode}`,
      );
    });
    ping.once('timeout', () => ping.destroy(new Error('the Docker engine does not respond')));
    ping.once('error', (/** @type {NodeJS.ErrnoException} */ error) =>
      resolve(reasons[error.code ?? ''] ?? error.message),
    );
    ping.end();
  });
}
