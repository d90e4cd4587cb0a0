/**
 * The name of a system whose settings have none. A system is a set of regions that replicate with each other. Its name is part of
 * its topics, signatures and databases (PROTOCOL §15).
 */
export const defaultSystem = 'default';
