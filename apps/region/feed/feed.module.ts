import { Module } from '@nestjs/common';
import { AccessModule } from '../access/access.module.js';
import { EntitiesModule } from '../entities/entities.module.js';
import { FeedController } from './feed.controller.js';
import { OpenFeeds } from './open-feeds.js';

/** The change feed, and the barriers with which a client waits for replication. */
@Module({
  imports: [AccessModule, EntitiesModule],
  controllers: [FeedController],
  providers: [OpenFeeds],
  exports: [OpenFeeds],
})
export class FeedModule {}
