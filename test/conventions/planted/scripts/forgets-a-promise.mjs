import { rm } from 'node:fs/promises';

rm('dist');
