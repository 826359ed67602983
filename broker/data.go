package broker

import (
	"cmp"
	"context"
	"runtime"
	"time"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	maxDelayedFetches = 1 << 14
	// defaultReadWorkers lets one worker verify while another waits for the disk.
	defaultReadWorkers = 2
	// maxPooledParts bounds the batches or partitions of a request whose memory is reused.
	maxPooledParts = 256
)

// dataService serves produce, fetch, offset and trim requests.
func (b *Broker) dataService() (service, error) {
	b.openAdmission()
	c := dataplane.Config{
		Image: b.Image, Resolve: b.barriers.Resolve, Partition: b.ledPartition, Dirs: b.dirs, Admission: b.admission, Memory: b.server.Budget, Work: b.work, Now: b.env.Now,
		Parallelism: 1, IOWorkers: cmp.Or(b.config.ReadWorkers, defaultReadWorkers), MaxDelayed: maxDelayedFetches, CatchUpRate: b.config.CatchUpRate,
	}
	if !b.env.Manual {
		c.Parallelism, c.Sleep = runtime.GOMAXPROCS(0), time.Sleep
	}
	b.data = dataplane.New(c)
	return service{
		calls: map[wire.API]func(*wire.Call){
			wire.APIProduce:     b.produce,
			wire.APIFetch:       b.fetch,
			wire.APIListOffsets: b.listOffsets,
			wire.APITrim:        b.trim,
		},
		metrics: b.data.WriteMetrics,
		run: func(ctx context.Context) {
			mem.TrimPools(ctx, []*mem.Pool{b.server.Requests, b.server.Replies, dataplane.Buffers})
		},
		drain: b.data.Drain,
	}, nil
}

func (b *Broker) listOffsets(c *wire.Call) { b.listOffsetsAs(b.caller(c), c) }

func (b *Broker) listOffsetsAs(who *admission.Caller, c *wire.Call) {
	var req wire.ListOffsetsRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	b.data.ListOffsets(who, req.Queries, req.ReadCommitted, func(results []wire.OffsetResult, err error) {
		replyData(c, &wire.ListOffsetsResponse{Results: results}, err)
	})
}

func (b *Broker) trim(c *wire.Call) {
	var req wire.TrimRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	b.data.Trim(b.caller(c), wire.PartitionID{Topic: req.Topic, Partition: req.Partition}, req.Before, func(start wire.Offset, err error) {
		replyData(c, &wire.TrimResponse{Start: start}, err)
	})
}

// replyData answers for the data plane, which counts its own refusals.
func replyData(c *wire.Call, resp wire.Message, err error) {
	switch err {
	case nil:
		c.Reply(resp)
	case dataplane.ErrPanic:
		c.Fail()
	default:
		c.ReplyError(err)
	}
}
