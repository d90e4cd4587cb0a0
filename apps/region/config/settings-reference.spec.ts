import { describe, expect, it } from 'vitest';
import { renderSettingsReference } from './settings-reference.js';

describe('the settings', () => {
  it('generate docs/reference/settings.md', async () => {
    await expect(renderSettingsReference()).toMatchFileSnapshot('../../../docs/reference/settings.md');
  });
});
