import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { ShopModule } from './shop.module';

/** The regions of `npm run atoll`. */
const regions = { us: 'http://127.0.0.1:7410', eu: 'http://127.0.0.1:7411', ap: 'http://127.0.0.1:7412' };

async function start(): Promise<void> {
  const app = await NestFactory.create(ShopModule.with({ nearest: 'us', regions }, '127.0.0.1:3002'));
  app.enableShutdownHooks();
  await app.listen(process.env['PORT'] ?? 3000);
}

void start();
