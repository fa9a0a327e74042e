import './styles/tokens.css';
import './styles/base.css';
import './styles/kit.css';
import './styles/shell.css';

import { render } from 'preact';
import { App } from './app/App';
import { listenToKeys } from './app/keyboard';
import { followLinks, segments } from './app/location';

const root = document.body.appendChild(document.createElement('div'));
if (['sign-in', 'sign-in/callback', 'login'].includes(segments().join('/'))) {
  import('./views/sign-in/sign-in-pages').then(({ SignInPage }) => render(<SignInPage />, root));
} else {
  followLinks();
  listenToKeys();
  render(<App />, root);
}
