/**
 * The name of a deployment whose settings have none. A deployment is a set of regions that replicate with each other. Its name is part of
 * its topics, signatures and databases (PROTOCOL §15).
 */
export const defaultDeployment = 'default';
