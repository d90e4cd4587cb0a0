import { raisePriority, serveContender } from '../contender.js';
import type { Load, OpenLoop } from './generator.js';
import { overloadAndRecover } from './overload-and-recover.js';
import { openSender, type SenderSettings } from './senders.js';
import { SingleWrites } from './single-writes.js';
import { watchArrivals, type ArrivalTable } from './watch-arrivals.js';

interface SenderProcessSettings {
  readonly sender: SenderSettings;
  /** With it, `run` also measures the lag of each write. */
  readonly arrivals?: ArrivalTable;
  readonly hasPriority?: boolean;
}

/** Sends single writes and reads from a process of its own, as a service does. */
export async function openSenderProcess(settings: SenderProcessSettings) {
  const { arrivals, hasPriority = false } = settings;
  if (hasPriority) raisePriority();
  const sender = await openSender(settings.sender);
  const writes = new SingleWrites(sender.write);
  const watcher = arrivals && (await watchArrivals(arrivals, (number) => writes.recordArrival(number)));
  return {
    pid: () => Promise.resolve(process.pid),
    run: (load: Load) => (watcher === undefined ? writes.run(load) : writes.runAndFollow(load)),
    read: (load: Load) => writes.readBack(load, sender.read),
    overload: (load: OpenLoop) => overloadAndRecover(load, () => writes.sendNext()),
    async close(): Promise<void> {
      sender.close();
      await watcher?.end();
    },
  };
}

serveContender(openSenderProcess);
