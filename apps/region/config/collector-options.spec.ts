import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { collectorOptions, missingCollectorOptions } from './collector-options.js';

describe('the options of the garbage collector', () => {
  it('are added once', () => {
    expect(missingCollectorOptions(['--inspect'])).toEqual(collectorOptions);
    expect(missingCollectorOptions(['--inspect', ...collectorOptions])).toEqual([]);
  });

  it('are in the image, both for the process and for filling its compile cache', () => {
    const dockerfile = readFileSync(new URL('../../../Dockerfile', import.meta.url), 'utf8');
    expect(dockerfile).toContain(`ENTRYPOINT ["node", "${collectorOptions.join('", "')}", \\\n`);
    expect(dockerfile).toContain(` node ${collectorOptions.join(' ')} \\\n`);
  });

  it('do not replace the values that an operator has chosen', () => {
    const chosen = ['--max_semi_space_size=64', '--allocation-site-pretenuring'];
    expect(missingCollectorOptions(chosen)).toEqual(
      collectorOptions.filter((option) => !/semi-space|pretenuring/.test(option)),
    );
  });
});
