package clustersim

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/wire"
)

func (w *kafkaMove) check() {
	c, id := w.c, w.c.mirroredPartition()
	original, start := latestRecords(w.source, w.id)
	copied, _ := latestRecords(c, id)
	deleted := func(m movedRecord) bool { return m.offset < w.trimmed && (w.gap || !w.ownRetention) }
	differs := false // through a write after the promotion, or a trim that the source took back
	for _, key := range slices.Sorted(maps.Keys(original)) {
		m := original[key]
		if differs = differs || copied[key] != m; m.offset < w.fork && !deleted(m) && copied[key] != m {
			c.Violate("the source has %+v, but its copy %+v", m, copied[key])
		}
	}
	for _, key := range slices.Sorted(maps.Keys(copied)) {
		m := copied[key]
		if _, known := original[key]; strings.HasPrefix(m.value, abortedValue) || m.offset >= w.fork || !known && m.offset >= start {
			c.Violate("the copy, promoted at offset %d, shows %+v", w.fork, m)
		}
	}
	for _, m := range w.acked {
		if m.offset >= w.fork || !w.compacted && !deleted(m) && copied[m.key] != m {
			c.Violate("the copy, promoted at offset %d, lacks the acknowledged %+v", w.fork, m)
		}
	}
	if w.consumed != 0 {
		w.c.checkMirroredGroup(id, w.consumed, w.fork)
	}
	if got := w.verify(); (got.Difference != "") != differs {
		c.Violate("mirror verify reports %+v; the copy lacks records of the source: %v", got, differs)
	}
}

// latestRecords returns the last record of each key that read_committed shows, and the log start.
func latestRecords(c *cluster, id wire.PartitionID) (latest map[string]movedRecord, start wire.Offset) {
	var d wire.Decoder
	defer d.Release()
	v := c.losses.leaderOf(c.image.Partition(id)).view(id)
	if v.Stable != v.End {
		c.Violate("%s is stable up to offset %d of %d", c.name(id), v.Stable, v.End)
	}
	latest = map[string]movedRecord{}
	committed := map[wire.ProducerID]bool{} // by the producer's next marker
	for _, b := range slices.Backward(c.logs.readLog(id)) {
		if m, ok := b.Marker(); ok {
			committed[m.Producer] = m.Commit
		}
		if producer, _, _ := b.Producer(); b.Control() || b.Transactional() && !committed[producer] {
			continue
		}
		c.expect(b.Records(&d, func(r *wire.Record) error {
			m := movedRecord{r.Offset, r.Time, string(r.Key), string(r.Value)}
			if m.offset >= max(v.Log.Start(), latest[m.key].offset) {
				latest[m.key] = m
			}
			return nil
		}))
	}
	return latest, v.Log.Start()
}

// verify does what `teralog mirror verify` does.
func (w *kafkaMove) verify() mirrorcheck.Result {
	c, client := w.c, w.c.newClient()
	tally := mirrorcheck.Tally{Topic: mirroredTopic}
	var next func(done func())
	next = func(done func()) {
		query, err := json.Marshal(mirrorcheck.Query{Kind: mirrorcheck.KindCompare, Topic: mirroredTopic, From: tally.Next})
		c.expect(err)
		resp := new(wire.CheckMirrorResponse)
		client.insist(&wire.CheckMirrorRequest{Spec: wire.MirrorSpec{Name: mirroredTopic}, Query: query}, resp, func(err error) {
			var page mirrorcheck.Page
			c.expect(err)
			c.expect(json.Unmarshal(resp.Report, &page))
			if tally.Add(page) {
				done()
				return
			}
			c.backOff(func() { next(done) })
		})
	}
	c.await("the mirror is being verified", next)
	return tally.Result
}
