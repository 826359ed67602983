package kafka

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/kafka/protocol"
	"github.com/teralog/teralog/wire"
)

const (
	maxFetchBytes    = 16 << 20 // of a response, whose first batch is always whole
	firstZstdVersion = 10
	firstFetchByID   = 13
)

// A read is the outcome of a fetch for one partition.
type read struct {
	wire.FetchResult
	records recordSet
	err     error
}

func (c *conn) fetch() error {
	var req protocol.FetchRequest
	if err := c.decode(&req); err != nil {
		return err
	}
	var resp protocol.FetchResponse // session id 0 declines incremental fetches
	if req.SessionID != 0 && req.SessionEpoch > 0 {
		resp.Code = protocol.FetchSessionIDNotFound
		return c.finish(&resp)
	}
	f := &dataplane.Fetch{
		MinBytes: int64(req.MinBytes), MaxBytes: min(int64(req.MaxBytes), maxFetchBytes),
		MaxWait: millis(req.MaxWaitMillis), ReadCommitted: req.ReadCommitted,
	}
	var results []*protocol.FetchResult
	for _, t := range req.Topics {
		out := make([]protocol.FetchResult, len(t.Partitions))
		resp.Topics = append(resp.Topics, protocol.FetchTopic[protocol.FetchResult]{Name: t.Name, ID: t.ID, Partitions: out})
		for i, q := range t.Partitions {
			out[i] = protocol.FetchResult{Partition: q.Partition, HighWatermark: -1, LastStable: -1, LogStart: -1, PreferredReplica: -1}
			id, err := c.fetchedPartition(t.Name, t.ID, q.Partition)
			if err = cmp.Or(err, c.quota.refusal); err != nil {
				out[i].Code, f.MaxWait = readErrors.code(err), 0
				continue
			}
			results = append(results, &out[i])
			f.Positions = append(f.Positions, wire.FetchPartition{
				Topic: id.Topic, Partition: id.Partition, Offset: wire.Offset(q.Offset),
				Epoch: leaderEpoch(q.LeaderEpoch), LastEpoch: wire.NoEpoch, MaxBytes: uint32(max(q.MaxBytes, 1)),
			})
		}
	}
	reads, retryAfter := c.read(f)
	defer func() {
		for i := range reads {
			reads[i].records.release()
		}
	}()
	var sets []*recordSet
	for i := range reads {
		c.skipEmptyBatches(&reads[i], f.Positions[i], req.ReadCommitted)
		if c.setFetchResult(results[i], &reads[i]); results[i].Records > 0 {
			sets = append(sets, &reads[i].records)
		}
	}
	if len(sets) == 0 && retryAfter > 0 {
		c.pause(min(retryAfter, time.Second))
		c.watch.restart()
	}
	return c.finish(&resp, sets...)
}

// fetchedPartition resolves and authorizes a partition, by name or by topic id as the
// request's version has it.
func (c *conn) fetchedPartition(name string, uuid [16]byte, n int32) (wire.PartitionID, error) {
	if c.header.Version < firstFetchByID {
		return c.partition(name, n)
	}
	t, err := c.topicByUUID(uuid)
	if err != nil {
		return wire.PartitionID{}, err
	}
	id, err := c.partition(t.Name, n)
	if err == nil && id.Topic != t.ID { // recreated just now
		err = errUnknownID
	}
	return id, err
}

// read runs f and returns one read per position, whose records the caller releases.
func (c *conn) read(f *dataplane.Fetch) (reads []read, retryAfter time.Duration) {
	f.Caller, f.Cancelled = c.caller, c.draining.Done()
	watch := c.watch // a copy, since the fetch may outlive a connection that is cut
	f.Timed, f.Resumed = watch.running(), watch.restart
	err := c.wait(func(done func(error)) {
		f.Done = done
		c.Data.Fetch(f)
	})
	if err != errClosed {
		c.watch = watch
	}
	if err != nil {
		return slices.Repeat([]read{{err: err}}, len(f.Positions)), admission.RetryAfter(err)
	}
	defer f.Release()
	files := f.TakeFiles()
	reads, retryAfter = make([]read, len(f.Results)), f.RetryAfter
	for i := range reads {
		r := &reads[i]
		if r.FetchResult = f.Results[i]; r.Code != wire.CodeOK {
			r.err = r.Code
		}
		if r.Bytes > 0 {
			r.records.file, files = files[0], files[1:]
			r.err = c.load(&r.records)
			retryAfter = max(retryAfter, admission.RetryAfter(r.err))
		}
	}
	return reads, retryAfter
}

// skipEmptyBatches reads on while r holds only batches that compaction emptied.
// Some clients do not advance on such a response.
func (c *conn) skipEmptyBatches(r *read, at wire.FetchPartition, readCommitted bool) {
	for r.err == nil && r.Bytes > 0 && !r.records.hasRecords {
		at.Offset = r.Next
		next, _ := c.read(&dataplane.Fetch{Positions: []wire.FetchPartition{at}, MaxBytes: minSendfileBytes, ReadCommitted: readCommitted})
		if next[0].Bytes == 0 {
			return
		}
		r.records.release()
		*r = next[0]
	}
}

func (c *conn) setFetchResult(out *protocol.FetchResult, r *read) {
	if r.records.hasZstd && c.header.Version < firstZstdVersion {
		out.Code = protocol.UnsupportedCompressionType
		return
	}
	if out.Code = readErrors.code(r.err); r.err != nil {
		return
	}
	out.HighWatermark, out.LastStable, out.LogStart = int64(r.Committed), int64(r.Stable), int64(r.LogStart)
	out.Records = protocol.Spliced(r.records.size)
	for _, a := range r.Aborted {
		out.Aborted = append(out.Aborted, protocol.AbortedTxn{ProducerID: int64(a.Producer), FirstOffset: int64(a.First)})
	}
}
