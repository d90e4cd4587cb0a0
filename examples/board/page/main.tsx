import { lazy } from 'react';
import { createRoot } from 'react-dom/client';
import { findPerson, people } from '../model.js';
import { Avatar } from './controls.js';

// It connects when it is loaded, and needs a person for that.
const App = lazy(() => import('./app.js'));

const signIn = (
  <main className="sign-in">
    <h1>Who are you?</h1>
    {people.map(({ id, name, isAdmin }) => (
      <a key={id} href={`?person=${id}`}>
        <Avatar id={id} /> {name} {isAdmin && <small>admin</small>}
      </a>
    ))}
  </main>
);

const isSignedIn = findPerson(new URLSearchParams(location.search).get('person')) !== undefined;
createRoot(document.getElementById('root')!).render(isSignedIn ? <App /> : signIn);
