// The overviews of all brokers, and the history that the charts draw. It starts when
// the page is opened.
import { ask } from "./dom.js";
import { Meter } from "./rates.js";

const every = 1000; // ms between a response and the next request
const kept = 300; // samples
const meter = new Meter();

export const history = [];

// cluster is null before the first response.
export let cluster = null;

// watchBrokers has its own loop, because a round waits for unresponsive brokers.
export async function watchBrokers() {
  cluster = await ask("/api/brokers").catch((error) => cluster && { ...cluster, brokers: [], note: `The brokers' figures are unavailable: ${error.message}` });
  history.push({ t: Date.now(), ...meter.add(cluster?.brokers ?? []) });
  if (history.length > kept) history.shift();
  setTimeout(watchBrokers, every);
}
