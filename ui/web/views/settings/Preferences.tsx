import type { Signal } from '@preact/signals';
import { showShortcuts } from '../../app/keyboard';
import { density, shortcuts, theme, timeZone } from '../../app/preferences';
import { Button } from '../../kit/Button';
import { Card } from '../../kit/Layout';

export function Preferences() {
  const local = `Local (${Intl.DateTimeFormat().resolvedOptions().timeZone})`;
  return (
    <Card title="This browser">
      <Choice label="Theme" choice={theme} options={{ system: 'System', light: 'Light', dark: 'Dark' }} />
      <Choice label="Time zone" choice={timeZone} options={{ local, utc: 'UTC' }} />
      <Choice label="Density" choice={density} options={{ normal: 'Normal', compact: 'Compact' }} />
      <Choice label="Single-key shortcuts" choice={shortcuts} options={{ on: 'On', off: 'Off' }} />
      <div>
        <Button id="show-shortcuts" onClick={showShortcuts}>
          Show the shortcuts
        </Button>
      </div>
    </Card>
  );
}

function Choice<T extends string>(props: { label: string; choice: Signal<T>; options: Record<T, string> }) {
  const { label, choice, options } = props;
  return (
    <fieldset class="row settings-options">
      <legend class="field-label">{label}</legend>
      {(Object.keys(options) as T[]).map((option) => (
        <label key={option} class="row">
          <input
            type="radio"
            name={label}
            checked={choice.value === option}
            onChange={() => {
              choice.value = option;
            }}
          />
          {options[option]}
        </label>
      ))}
    </fieldset>
  );
}
