// Filters that this browser remembers under a name.

import { address, link } from '../../app/location';
import { remembered } from '../../app/preferences';
import { FormDialog, openDialog } from '../../kit/Dialog';
import { Field } from '../../kit/Field';
import { toast } from '../../kit/Toasts';

interface SavedView {
  name: string;
  /** The query of the address, with its `?`. */
  search: string;
}

const views = remembered<SavedView[]>('runViews', []);

export function SavedViews() {
  return (
    <>
      {views.value.map((view) => (
        <span class="runs-saved" key={view.name}>
          <a
            class="clip"
            href={link(['runs']) + view.search}
            aria-current={view.search === address.value.search || undefined}
          >
            {view.name}
          </a>
          <button type="button" aria-label={`Remove the view ${view.name}`} onClick={() => remove(view)}>
            ×
          </button>
        </span>
      ))}
    </>
  );
}

export function openSaveView(): void {
  const { search } = address.value;
  openDialog(
    <FormDialog
      title="Save this view"
      submit="Save"
      onSubmit={(value) => save({ name: value('name').trim(), search })}
    >
      <Field
        label="Name"
        hint="This browser remembers the filters and the order. To share them, copy the address."
      >
        <input name="name" required pattern=".*\S.*" autocomplete="off" />
      </Field>
    </FormDialog>,
  );
}

function save(view: SavedView): void {
  views.value = [...views.value.filter(({ name }) => name !== view.name), view];
}

function remove(view: SavedView): void {
  views.value = views.value.filter((other) => other !== view);
  toast(`Removed the view ${view.name}`, async () => save(view));
}
