import { starts } from '../../libs/devstack/starts.js';
export const wrong = starts;
