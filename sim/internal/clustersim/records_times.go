package clustersim

import (
	"slices"

	"github.com/teralog/teralog/wire"
)

// eventTime draws times that are out of order, and sometimes far off.
func (c *cluster) eventTime() int64 {
	if c.OneIn("event time", 50) {
		return c.Rand("event time").Int64N(4_000_000_000_000)
	}
	return c.Now.Wall + c.Rand("event time").Int64N(20_000) - 10_000
}

// checkTimes compares lookups by time with a search of the log, which has no gaps.
func (h *history) checkTimes(log []wire.Batch) {
	if len(log) == 0 {
		return
	}
	c := h.c
	req, want := h.timeQueries(log)
	resp := new(wire.ListOffsetsResponse)
	c.await("lookups by time", func(done func()) {
		c.newClient().callLeader(h.id, req, resp, func(err error) {
			done()
			v := c.losses.leaderOf(c.image.Partition(h.id)).view(h.id)
			if err != nil || v == nil || v.Start != log[0].BaseOffset() || v.End != log[len(log)-1].NextOffset() {
				return // a late fault, retention or a delayed write
			}
			for i, q := range req.Queries {
				switch got := resp.Results[i]; {
				case got.Code == wire.CodeOK && got.Offset == want[i]:
					c.Count("lookup by time checked")
				case c.standalone() || !got.Code.Retriable():
					c.Violate("%s: lookup %d of time %d gives %v, offset %d; a search gives %d", c.name(h.id), q.Kind, q.Time, got.Code, got.Offset, want[i])
				}
			}
		})
	})
}

func (h *history) timeQueries(log []wire.Batch) (req *wire.ListOffsetsRequest, want []wire.Offset) {
	var eventTimes, appendTimes []int64
	var d wire.Decoder
	defer d.Release()
	for _, b := range log {
		h.c.expect(b.Records(&d, func(r *wire.Record) error {
			eventTimes, appendTimes = append(eventTimes, r.Time), append(appendTimes, b.AppendTime())
			return nil
		}))
	}
	req = new(wire.ListOffsetsRequest)
	ask := func(kind wire.OffsetKind, times []int64, at int64) {
		offset := wire.Offset(slices.IndexFunc(times, func(t int64) bool { return t >= at }))
		if offset >= 0 {
			offset += log[0].BaseOffset()
		}
		want = append(want, offset)
		req.Queries = append(req.Queries, wire.OffsetQuery{Topic: h.id.Topic, Partition: h.id.Partition, Epoch: wire.NoEpoch, Kind: kind, Time: at})
	}
	near := func(times []int64) int64 {
		if r := h.c.Rand("lookups"); r.IntN(3) > 0 {
			return times[r.IntN(len(times))] + r.Int64N(3) - 1
		}
		return h.c.eventTime()
	}
	for range 24 {
		ask(wire.AtEventTime, eventTimes, near(eventTimes))
		ask(wire.AtAppendTime, appendTimes, near(appendTimes))
	}
	ask(wire.Greatest, eventTimes, slices.Max(eventTimes))
	return req, want
}
