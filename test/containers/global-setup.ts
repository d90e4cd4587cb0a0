import { spawnSync } from 'node:child_process';
import { join } from 'node:path';

/** Builds the images, and lets `startAtoll` use them. Docker reuses unchanged layers. */
export default function setup(): void {
  process.env.ATOLL_REGION_IMAGE ??= 'localhost/atoll-region:local';
  process.env.ATOLL_POSTGRES_IMAGE = 'localhost/atoll-postgres:local';
  process.env.ATOLL_KAFKA_IMAGE = 'localhost/atoll-kafka:local';
  // The image of Ryuk cannot be pulled everywhere. The suite removes its own containers.
  process.env.TESTCONTAINERS_RYUK_DISABLED = 'true';
  const script = join(import.meta.dirname, '..', '..', 'scripts', 'images.sh');
  const built = spawnSync(script, { stdio: ['ignore', 'inherit', 'inherit'] });
  if (built.status !== 0) throw new Error('the images could not be built');
}
