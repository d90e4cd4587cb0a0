import { Module } from '@nestjs/common';
import { AccessModule } from '../access/access.module.js';
import { EntitiesController } from './entities.controller.js';
import { MergedValues } from './merged-values.js';

/** Reads of entities. Other modules import it to put the value of an entity into a response. */
@Module({
  imports: [AccessModule],
  controllers: [EntitiesController],
  providers: [MergedValues],
  exports: [MergedValues],
})
export class EntitiesModule {}
