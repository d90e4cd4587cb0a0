import { Module, type INestMicroservice } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Transport, type KafkaOptions } from '@nestjs/microservices';
import { MAILER_OPTIONS, MailerController, type MailerOptions } from './mailer.controller';

@Module({ controllers: [MailerController] })
class MailerModule {}

/** Processes with the same brokers and origin share the work. */
export async function startMailer(brokers: string[], options: MailerOptions): Promise<INestMicroservice> {
  const mailer = await NestFactory.createMicroservice<KafkaOptions>(
    { module: MailerModule, providers: [{ provide: MAILER_OPTIONS, useValue: options }] },
    {
      transport: Transport.KAFKA,
      logger: ['error'],
      options: {
        client: { brokers },
        // With a wrong name of the topic, the start fails. Otherwise Kafka could create an empty topic.
        consumer: {
          groupId: `mailer-${options.origin}`,
          maxWaitTimeInMs: 500,
          allowAutoTopicCreation: false,
        },
        subscribe: { fromBeginning: true },
      },
    },
  );
  await mailer.listen().catch(async (error: unknown) => {
    await mailer.close();
    throw error;
  });
  return mailer;
}
