package verify

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// erased returns the records of the page that either cluster has erased. It must follow the readings.
func (c *comparison) erased(co *task.Coro) (wire.ErasedRecords, error) {
	req := &wire.MirrorErasuresRequest{
		Action: wire.MirrorErasuresLookup, ID: wire.PartitionID{Topic: c.link.Source, Partition: c.partition},
		From: c.from, To: max(c.from, min(c.source.Next, c.copied.Next)),
	}
	records := c.r.Erased.Within(wire.PartitionID{Topic: c.link.Topic.ID, Partition: c.partition}, req.From, req.To)
	if c.r.FromKafka() {
		return records, nil
	}
	resp, err := c.r.Upstream.AskErasures(co, req)
	switch {
	case upstream.LacksErasures(err):
		return records, nil
	case err != nil:
		return nil, err
	}
	return wire.SortErased(append(records, resp.Records...)), nil
}

// Superseded returns the records below end that a compacted copy has and its source lacks, if the copy has missed one of
// some erased records or ends earlier. The source has compacted the older values of their keys away, which the copy then cannot do.
func Superseded(co *task.Coro, in *upstream.Instance, l meta.Link, partition int32, erased wire.ErasedRecords, end wire.Offset) (wire.ErasedRecords, error) {
	read := func(from wire.Offset, maxBytes uint32) (*comparison, error) {
		c := &comparison{r: in, link: l, partition: partition, from: from, maxBytes: maxBytes}
		return c, c.readCopy(co)
	}
	c, err := read(0, 1)
	if err != nil {
		return nil, err
	}
	start, missed := c.copied.start, c.copied.stable < end
	end = min(end, c.copied.stable)
	for _, r := range erased.Within(start, max(start, end)) {
		if missed {
			break
		}
		if r.Offset >= c.copied.Next {
			if c, err = read(r.Offset, 1); err != nil {
				return nil, err
			}
		}
		missed = !c.copied.Has(r.Offset)
	}
	var older []wire.ErasedRecord
	for from := start; missed && from < end; {
		if c, err = read(from, pageBytes); err == nil {
			err = c.readSource(co)
		}
		if err != nil {
			return nil, err
		}
		next := max(min(c.source.Next, c.copied.Next, end), c.source.start, c.copied.start)
		if next <= from {
			return nil, errUncommitted
		}
		if from >= c.source.start {
			older = append(older, c.copied.Without(c.source.Records).Within(from, next)...)
		}
		from = next
	}
	return slices.DeleteFunc(older, func(r wire.ErasedRecord) bool { return len(erased.Within(r.Offset, r.Offset+1)) > 0 }), nil
}
