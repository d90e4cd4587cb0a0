/**
 * Whether a process of any user has this id. Signal 0 only checks the id, on every system.
 *
 * @param {number} pid
 */
export function hasProcess(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return /** @type {NodeJS.ErrnoException} */ (error).code === 'EPERM';
  }
}
