import './styles/tokens.css';
import './styles/base.css';
import './styles/kit.css';
import './styles/shell.css';

import { render } from 'preact';
import { App } from './app/App';
import { listenToKeys } from './app/keyboard';
import { followLinks } from './app/location';

followLinks();
listenToKeys();
render(<App />, document.body.appendChild(document.createElement('div')));
