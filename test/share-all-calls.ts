/** With `ATOLL_SHARE_ALL_CALLS`, this runs before each test file: even a lone call uses a shared request. */
import { sharing } from '@atoll/client/internal';

sharing.callsMin = 1;
