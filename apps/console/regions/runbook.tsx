import { useSignal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { parseMarkdown, type Block } from './markdown.js';

let runbooks: Promise<Readonly<Record<string, string>>> | undefined;

/** The runbooks, from the CLI that serves the console: the network can be the problem. */
function loadRunbooks(): Promise<Readonly<Record<string, string>>> {
  runbooks ??= fetch('/runbooks.json').then(
    (response) => response.json() as Promise<Readonly<Record<string, string>>>,
  );
  runbooks.catch(() => (runbooks = undefined));
  return runbooks;
}

/** Shows the runbook of a problem, which opens below that problem. */
export function Runbook({ name }: { readonly name: string }) {
  const shown = useSignal(name);
  const blocks = useSignal<readonly Block[]>([]);
  const open = async (next: string): Promise<void> => {
    shown.value = next;
    blocks.value = parseMarkdown((await loadRunbooks())[next] ?? `There is no runbook ${next}.`);
  };
  return (
    <details
      class="runbook"
      onToggle={({ currentTarget }) => {
        if (currentTarget.open) void open(shown.value);
      }}
    >
      <summary>What to do</summary>
      {blocks.value.map((block, index) => (
        <BlockView key={`${shown.value} ${index}`} block={block} onOpen={(next) => void open(next)} />
      ))}
    </details>
  );
}

interface BlockProps {
  readonly block: Block;
  /** Shows another runbook. */
  readonly onOpen: (name: string) => void;
}

function BlockView({ block, onOpen }: BlockProps) {
  switch (block.kind) {
    case 'heading':
      return (
        <p>
          <strong>{block.text}</strong>
        </p>
      );
    case 'code':
      return <pre>{block.text}</pre>;
    case 'numbered':
    case 'bulleted': {
      const List = block.kind === 'numbered' ? 'ol' : 'ul';
      return (
        <List>
          {block.items.map((item, index) => (
            <li key={index}>
              {item.map((one, place) => (
                <BlockView key={place} block={one} onOpen={onOpen} />
              ))}
            </li>
          ))}
        </List>
      );
    }
    case 'paragraph':
      return <p>{formatInline(block.text, onOpen)}</p>;
  }
}

/** `code`, **bold**, and links. A link leads to another runbook, or is shown as its text. */
function formatInline(text: string, onOpen: BlockProps['onOpen']): ComponentChildren {
  return text.split(/(`[^`]+`|\*\*[^*]+\*\*|\[[^\]]+\]\([^)]+\))/).map((part) => {
    if (part.startsWith('`')) return <code>{part.slice(1, -1)}</code>;
    if (part.startsWith('**')) return <strong>{part.slice(2, -2)}</strong>;
    const [, label, target = ''] = /^\[([^\]]+)\]\(([^)]+)\)$/.exec(part) ?? [];
    if (label === undefined) return part;
    const [, runbook] = /^([\w-]+)\.md(#|$)/.exec(target) ?? [];
    if (runbook === undefined) return label;
    return (
      <button type="button" class="as-link" onClick={() => onOpen(runbook)}>
        {label}
      </button>
    );
  });
}
