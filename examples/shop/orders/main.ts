import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { ordersGrpc } from './orders.grpc';
import { OrdersModule } from './orders.module';

/** The regions of `npm run atoll`. */
const regions = { us: 'http://127.0.0.1:7410', eu: 'http://127.0.0.1:7411', ap: 'http://127.0.0.1:7412' };

async function start(): Promise<void> {
  const shopUrl = process.env['SHOP_URL'] ?? 'http://127.0.0.1:3000';
  const app = await NestFactory.create(OrdersModule.with({ nearest: 'eu', regions }, shopUrl));
  // Without `inheritAppConfig`, the global interceptor and filter of Atoll would apply only to HTTP.
  app.connectMicroservice(ordersGrpc('127.0.0.1:3002'), { inheritAppConfig: true });
  app.enableShutdownHooks();
  await app.startAllMicroservices();
  await app.listen(process.env['PORT'] ?? 3001);
}

void start();
