import 'reflect-metadata';
import { startMailer } from './start-mailer';

/** The brokers of `npm run atoll -- --servers`. In production, each region runs its own mailer. */
const brokers = { us: '127.0.0.1:7450', eu: '127.0.0.1:7451', ap: '127.0.0.1:7452' };

async function start(): Promise<void> {
  for (const [origin, broker] of Object.entries(brokers)) {
    const mailer = await startMailer([broker], {
      origin,
      send: async (confirmation) =>
        void process.stdout.write(`${origin} sends ${JSON.stringify(confirmation)}\n`),
    });
    mailer.enableShutdownHooks();
  }
}

void start();
