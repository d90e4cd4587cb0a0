import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { codeBlocksOf } from '../docs/code-blocks.js';
import { repositoryRoot } from '../paths.js';

const blocks = codeBlocksOf(readFileSync(join(repositoryRoot, 'docs/operating/kubernetes.md'), 'utf8'));
const unused = new Set(blocks);

/** The first code block of the Kubernetes page that contains `text`, with `region` in place of us. */
export function fromPage(text: string, region: string): string {
  const block = blocks.find(({ code }) => code.includes(text));
  if (block === undefined) throw new Error(`kubernetes.md has no code block with "${text}"`);
  unused.delete(block);
  return block.code.replaceAll(/\bus\b/g, region).trim();
}

export const unusedBlocks = (): readonly string[] => [...unused].map(({ code }) => code);
