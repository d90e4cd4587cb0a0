import { lazy } from 'react';
import { createRoot } from 'react-dom/client';
import { findUser, users } from '../model.js';
import { Avatar, ignoreStrayClicks } from './controls.js';

// It connects when it is loaded, and needs a user for that.
const App = lazy(() => import('./app.js'));

const signIn = (
  <main className="sign-in">
    <h1>Who are you?</h1>
    {users.map(({ id, name, isAdmin }) => (
      <a key={id} href={`?user=${id}`}>
        <Avatar id={id} /> {name} {isAdmin && <small>admin</small>}
      </a>
    ))}
  </main>
);

ignoreStrayClicks();
// Plain HTTP has no service workers, and a browser can deny them. The board then needs a network to open.
navigator.serviceWorker?.register('/service-worker.js').catch(console.warn);

const isSignedIn = findUser(new URLSearchParams(location.search).get('user')) !== undefined;
createRoot(document.getElementById('root')!).render(isSignedIn ? <App /> : signIn);
