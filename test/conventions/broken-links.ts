import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const withoutBlocks = (path: string): string => readFileSync(path, 'utf8').replace(/```[\s\S]*?```/g, '');

/** The anchors that GitHub creates for headings. */
function anchorsOf(path: string): string[] {
  return [...withoutBlocks(path).matchAll(/^#+\s+(.+)$/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N}\s_-]/gu, '')
      .trim()
      .replace(/\s/g, '-'),
  );
}

/** `document: target` for each relative link to a file or a heading that does not exist in `folder`. */
export function brokenLinks(folder: string, documents: readonly string[]): string[] {
  return documents.flatMap((path) => {
    const text = withoutBlocks(join(folder, path)).replace(/`[^`\n]*`/g, '');
    return [...text.matchAll(/\]\(([^)\s]+)[^)]*\)/g)]
      .map(([, target = '']) => target)
      .filter((target) => !/^(https?|mailto):/.test(target))
      .filter((target) => {
        const [file = '', anchor] = decodeURI(target).split('#');
        const linked = file === '' ? path : join(dirname(path), file);
        if (linked.startsWith('..') || !existsSync(join(folder, linked))) return true;
        if (anchor === undefined || !linked.endsWith('.md')) return false;
        return !anchorsOf(join(folder, linked)).includes(anchor);
      })
      .map((target) => `${path}: ${target}`);
  });
}
