import { may } from '../../api/session';
import { Card, PageHeader } from '../../kit/Layout';
import { Account } from './Account';
import { Preferences } from './Preferences';
import { Tokens } from './Tokens';
import './settings.css';

/** The addresses are relative to `/ui/`. */
const LINKS = {
  Manual: '../docs/',
  'API reference': '../docs/reference/http-api',
  'Licenses of the dashboard’s parts': 'licenses.txt',
};

export function Settings() {
  return (
    <>
      <PageHeader title="Settings" />
      <div class="columns">
        <Preferences />
        <div class="stack">
          <Account />
          <Card title="Documentation">
            <div class="row settings-links">
              {Object.entries(LINKS).map(([text, href]) => (
                <a key={href} href={href} target="_blank" rel="noopener">
                  {text}
                </a>
              ))}
            </div>
          </Card>
        </div>
      </div>
      {may('admin') && <Tokens />}
    </>
  );
}
