import 'reflect-metadata';
import { Pool } from 'pg';
import { createSalesTables, recordSale } from './record-sale';
import { startMailer } from './start-mailer';

/** The brokers of `npm run atoll -- --servers`. In production, each region runs its own mailer. */
const brokers = { us: '127.0.0.1:7450', eu: '127.0.0.1:7451', ap: '127.0.0.1:7452' };

async function start(): Promise<void> {
  const connectionString = process.env.SALES_DATABASE_URL;
  const sales = connectionString ? new Pool({ connectionString }) : undefined;
  sales?.on('error', (error) => process.stderr.write(`An idle connection failed: ${error.message}\n`));
  if (sales) await createSalesTables(sales);
  for (const [origin, broker] of Object.entries(brokers)) {
    const mailer = await startMailer([broker], {
      origin,
      send: async (confirmation) => {
        if (sales) await recordSale(sales, confirmation);
        process.stdout.write(`${origin} sends ${JSON.stringify(confirmation)}\n`);
      },
    });
    mailer.enableShutdownHooks();
  }
}

void start();
