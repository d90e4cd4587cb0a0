import { Module } from '@nestjs/common';
import { ConsensusController } from './consensus.controller.js';
import { EscrowController } from './escrow.controller.js';
import { RegionsController } from './regions.controller.js';

/** The commands with which operators change the deployment. */
@Module({
  controllers: [ConsensusController, RegionsController, EscrowController],
})
export class ClusterModule {}
