import { Module } from '@nestjs/common';
import { AccessModule } from '../access/access.module.js';
import { EntitiesModule } from '../entities/entities.module.js';
import { ConflictsController } from './conflicts.controller.js';

/** Lists the conflicts between concurrent writes. */
@Module({
  imports: [AccessModule, EntitiesModule],
  controllers: [ConflictsController],
})
export class ConflictsModule {}
