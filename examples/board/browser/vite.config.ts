import { hash } from 'node:crypto';
import { join } from 'node:path';
import { defineConfig, type Plugin } from 'vite';

const fileName = 'service-worker.js';

/** Builds the service worker, and gives it the list of all other files. */
const serviceWorker: Plugin = {
  name: 'service-worker',
  apply: 'build',
  enforce: 'post',
  buildStart() {
    this.emitFile({ type: 'chunk', id: join(import.meta.dirname, 'service-worker.ts'), fileName });
  },
  generateBundle(_options, { [fileName]: worker, 'index.html': html, ...others }) {
    if (worker?.type !== 'chunk' || html?.type !== 'asset') throw new Error('A built file is missing.');
    const paths = ['/', ...Object.keys(others).map((name) => `/${name}`)];
    const release = { name: hash('sha256', html.source), paths };
    worker.code = `const release = ${JSON.stringify(release)};\n${worker.code}`;
  },
};

export default defineConfig({ plugins: [serviceWorker] });
