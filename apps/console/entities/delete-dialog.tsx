import { useSignal } from '@preact/signals';
import { RequestRejected } from '@atoll/client/admin';
import { formatFields } from '../format-value.js';
import { LongText } from '../text.js';
import type { EntityView } from './entity-view.js';
import { useBasis, WriteDialog, type PlannedWrite } from './write-dialog.js';

/** A button that opens a form, which deletes the entity as the form shows it. */
export function DeleteDialog({ view }: { readonly view: EntityView }) {
  const openings = useSignal(0);
  return (
    <>
      <button type="button" onClick={() => (openings.value += 1)}>
        Delete…
      </button>
      {openings.value > 0 && <DeleteForm key={openings.value} view={view} />}
    </>
  );
}

function DeleteForm({ view }: { readonly view: EntityView }) {
  const basis = useBasis(view);
  const { value = null, version = '-' } = basis.entities.value.get(basis.region.value) ?? {};
  const plan = (): PlannedWrite => ({
    intention: 'delete',
    outdated:
      'This attempt deleted nothing: the entity has changed since you opened this form. Check it again.',
    // Only a batch can give a delete a note.
    async send(client, mutationId, note) {
      const change = { ...view.entity, kind: 'delete', ifMatch: version, mutationId, note } as const;
      const [outcome] = (await client.batch([change])).outcomes;
      if (outcome?.ok === false) throw new RequestRejected(outcome.error);
    },
  });
  return (
    <WriteDialog view={view} basis={basis} action="Delete" plan={plan}>
      <div class="present">
        Now <LongText text={value === null ? 'It does not exist here.' : formatFields(value)} />
      </div>
    </WriteDialog>
  );
}
