import { useSignal } from '@preact/signals';
import { useRef } from 'preact/hooks';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import { AtollError, newMutationId } from '@atoll/client/admin';
import { clientOf } from '../cli-requests.js';
import { formatError } from '../format.js';
import type { EntityView } from './entity-view.js';
import { buildOperation, formsOf, type OperationForm } from './operation-forms.js';

interface ChangeDialogProps {
  readonly view: EntityView;
  readonly description: EntityTypeDescription;
}

/** A form for one change of an entity, in one region. */
export function ChangeDialog({ view, description }: ChangeDialogProps) {
  const fields = Object.entries(description.fields).flatMap(([name, { policy }]) => {
    const forms = formsOf(policy);
    return forms.length === 0 ? [] : [{ name, forms }];
  });
  const dialog = useRef<HTMLDialogElement>(null);
  const fieldName = useSignal(fields[0]?.name ?? '');
  const formName = useSignal('');
  const message = useSignal('');
  const isSending = useSignal(false);
  const field = fields.find(({ name }) => name === fieldName.value) ?? fields[0];
  const form = field?.forms.find(({ name }) => name === formName.value) ?? field?.forms[0];
  if (field === undefined || form === undefined) return null;
  const answering = view.regions.filter((region) => !view.failures.value.has(region));

  const change = async (data: FormData): Promise<void> => {
    const text = (name: string): string => String(data.get(name) ?? '');
    const [region, note] = [text('region'), text('note').trim()];
    isSending.value = true;
    try {
      const operation = buildOperation(field.name, form, { key: text('key'), text: text('value') });
      const observed = view.answers.value.get(region)?.entity.version;
      const body = { operations: [operation], ...(observed && { observed }), ...(note !== '' && { note }) };
      await clientOf(region).change(view.entity, body, { mutationId: newMutationId(region) });
      message.value = '';
      dialog.current?.close();
    } catch (error) {
      if (error instanceof SyntaxError)
        message.value = 'The value must be JSON, such as "text", 1 or {"a":1}.';
      else if (error instanceof RangeError) message.value = error.message;
      else if (error instanceof AtollError) message.value = formatError(error);
      else throw error;
    } finally {
      isSending.value = false;
    }
  };

  return (
    <>
      <button type="button" onClick={() => dialog.current?.showModal()}>
        Change…
      </button>
      <dialog ref={dialog} aria-labelledby="change-entity">
        <h2 id="change-entity">
          Change {view.entity.type}/{view.entity.id}
        </h2>
        <form
          class="fields"
          onSubmit={(event) => {
            event.preventDefault();
            void change(new FormData(event.currentTarget));
          }}
        >
          <label>
            In region
            <select name="region">
              {answering.map((region) => (
                <option key={region}>{region}</option>
              ))}
            </select>
          </label>
          <label>
            Field
            <select
              value={field.name}
              onChange={({ currentTarget }) => {
                fieldName.value = currentTarget.value;
                formName.value = '';
              }}
            >
              {fields.map(({ name }) => (
                <option key={name}>{name}</option>
              ))}
            </select>
          </label>
          <label>
            Change
            <select
              value={form.name}
              onChange={({ currentTarget }) => (formName.value = currentTarget.value)}
            >
              {field.forms.map(({ name }) => (
                <option key={name}>{name}</option>
              ))}
            </select>
          </label>
          {form.key !== 'none' && (
            <label>
              Key
              <input name="key" type="text" required />
            </label>
          )}
          {form.argument !== undefined && <Argument key={`${field.name} ${form.op}`} form={form} />}
          <label>
            Note
            <input name="note" type="text" maxLength={500} placeholder="why, for the history" />
          </label>
          {message.value !== '' && <p role="alert">{message.value}</p>}
          <div class="buttons">
            <button type="submit" disabled={isSending.value}>
              Change
            </button>
            <button type="button" onClick={() => dialog.current?.close()}>
              Cancel
            </button>
          </div>
        </form>
      </dialog>
    </>
  );
}

function Argument({ form: { input } }: { readonly form: OperationForm }) {
  return (
    <label>
      Value
      {input === 'number' ? (
        <input name="value" type="number" step="any" required />
      ) : typeof input === 'string' ? (
        <input name="value" type="text" placeholder={input === 'json' ? 'JSON' : ''} />
      ) : (
        <select name="value">
          {input.map((one) => (
            <option key={one}>{one}</option>
          ))}
        </select>
      )}
    </label>
  );
}
