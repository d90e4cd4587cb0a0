import { Inject } from '@nestjs/common';

/** The provider of the `AtollClient`. */
export const ATOLL_CLIENT = Symbol('AtollClient');

/** The provider of the options of `AtollModule`. */
export const ATOLL_OPTIONS = Symbol('AtollOptions');

/** Injects the `AtollClient` that `AtollModule` created. With several deployments, inject `AtollDeployments` instead. */
export const InjectAtoll = (): ParameterDecorator & PropertyDecorator => Inject(ATOLL_CLIENT);
