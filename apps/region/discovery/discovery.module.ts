import { Module } from '@nestjs/common';
import { DiscoveryController } from './discovery.controller.js';

/** Describes to a client its own role, the entity types, and the processes of the region. */
@Module({
  controllers: [DiscoveryController],
})
export class ClientDiscoveryModule {}
