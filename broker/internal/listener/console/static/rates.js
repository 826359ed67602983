// Rates and latencies from the cumulative counters of several brokers. They are taken
// over a window, so that a record every few seconds draws a line and not spikes.

export const rateWindow = 10_000; // ms
const latencyWindow = 60_000; // used when the shorter window has no sample

// A Meter keeps each broker's recent overviews.
export class Meter {
  #recent = new Map();

  // add takes the overviews of one round. It returns the cluster's figures, with each
  // broker's in nodes. A figure that is not known yet is null.
  add(brokers) {
    const nodes = new Map(brokers.map((o) => [o.node, figures([this.#keep(o)])]));
    return { ...figures(brokers.map((o) => this.#recent.get(o.node))), nodes };
  }

  #keep({ node, now, start, counters, latency }) {
    const sameRun = (this.#recent.get(node) ?? []).filter((x) => x.start === start && x.now < now);
    const kept = [...sameRun.filter((x, i) => now - x.now <= latencyWindow || i === sameRun.length - 1), { now, start, counters, latency }];
    this.#recent.set(node, kept);
    return kept;
  }
}

// ends returns the first and last of two or more samples within a window.
function ends(samples, window) {
  const last = samples.at(-1);
  return [samples.find((x) => x !== last && last.now - x.now <= window) ?? samples.at(-2), last];
}

function figures(series) {
  const pairs = (window) => series.filter((samples) => samples.length > 1).map((samples) => ends(samples, window));
  const recent = pairs(rateWindow);
  const rate = (name) => (recent.length ? recent.reduce((sum, [a, b]) => sum + (1000 * Math.max(b.counters[name] - a.counters[name], 0)) / (b.now - a.now), 0) : null);
  return {
    in: rate("bytes_in"), out: rate("bytes_out"), records: rate("records"), requests: rate("requests"),
    latency: quantiles(recent) ?? quantiles(pairs(latencyWindow)),
  };
}

// quantiles interpolates in what the cumulative histograms have gained.
function quantiles(pairs) {
  if (!pairs.length) return null;
  const { bounds, counts } = pairs[0][1].latency;
  const gained = counts.map((_, i) => pairs.reduce((sum, [a, b]) => sum + b.latency.counts[i] - a.latency.counts[i], 0));
  const all = gained.at(-1);
  if (!(all > 0)) return null;
  const quantile = (q) => {
    const i = gained.findIndex((n) => n >= q * all);
    const low = bounds[i - 1] ?? 0, under = gained[i - 1] ?? 0, high = bounds[i] ?? bounds.at(-1);
    return low + (high - low) * ((q * all - under) / (gained[i] - under));
  };
  return { p50: quantile(0.5), p99: quantile(0.99) };
}
