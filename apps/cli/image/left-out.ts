/** In the image, this module replaces those that need the development tools. Commands load them on demand. */
import { usage } from '../terminal/exit.js';

throw usage(
  'the image has no development tools: run this command in a project that has @atoll/cli. For a command on deployed regions, name them with --endpoint',
);
