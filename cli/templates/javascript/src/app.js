// Greets visitors and counts them in a replicated store.
import { Hono } from 'hono';
import { get as config } from 'wasi:config/store@0.2.0-rc.1';
import { increment } from 'wasi:keyvalue/atomics@0.2.0-draft2';
import { open } from 'wasi:keyvalue/store@0.2.0-draft2';

// Top-level code runs at build time, so use configuration and stores only inside handlers.
const app = new Hono();

app.get('/', (context) => {
  const greeting = config('GREETING') ?? 'Hello';
  const visits = increment(open('default'), 'visits', 1n);
  console.log(`visit ${visits}`);
  return context.text(`${greeting} from JavaScript! Visits: ${visits}\n`);
});

addEventListener('fetch', (event) => event.respondWith(app.fetch(event.request)));
