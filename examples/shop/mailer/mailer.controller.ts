import { Controller, Inject } from '@nestjs/common';
import { EventPattern, Payload } from '@nestjs/microservices';
import { topicOf, type PublishedEvent } from '@atoll/client';
import type schema from '../atoll.config';

export interface Confirmation {
  /** An event can arrive again, also in another region. The mail provider sends one mail per key. */
  readonly idempotencyKey: string;
  readonly order: string;
  readonly customer: string | null;
  readonly lines: Readonly<Record<string, number>>;
}

export interface MailerOptions {
  /** The region whose orders are confirmed: that of the brokers, or one that has lost its database. */
  readonly origin: string;
  readonly send: (confirmation: Confirmation) => Promise<void>;
}

export const MAILER_OPTIONS = Symbol('MailerOptions');

@Controller()
export class MailerController {
  constructor(@Inject(MAILER_OPTIONS) private readonly options: MailerOptions) {}

  /** The topic of each region has the orders of all regions. If this throws, the event is delivered again. */
  @EventPattern(topicOf('order', process.env.ATOLL_DEPLOYMENT))
  async confirm(@Payload() { id, type, subject, data }: PublishedEvent<typeof schema.entities.order>) {
    if (type === 'OrderPlaced' && data.origin === this.options.origin)
      await this.options.send({ idempotencyKey: id, order: subject, ...data.eventData });
  }
}
